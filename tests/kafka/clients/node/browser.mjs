// Chromium, URL TOPIC [USER:PASSWORD]: opens the broker's page, and prints the topic's name once the page lists it.
import { chromium } from 'playwright-core'

const [url, topic, login] = process.argv.slice(2)
const [username, password] = login?.split(/:(.*)/) ?? []
const browser = await chromium.launch({ executablePath: '/usr/bin/chromium', args: ['--no-sandbox'] })
try {
  const page = await browser.newPage({ httpCredentials: login && { username, password } })
  const response = await page.goto(url)
  if (!response.ok()) throw new Error(`status ${response.status()}`)
  console.log(await page.getByRole('link', { name: topic, exact: true }).innerText())
} finally {
  await browser.close()
}
