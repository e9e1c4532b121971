//! Derives the checksum of joined ranges from those of the parts.
//!
//! The CRC crates can do that too, but `crc32c` builds matrices for every call.

static CRC_32: Polynomial = Polynomial::new(0xedb8_8320);
static CRC_32C: Polynomial = Polynomial::new(0x82f6_3b78);

/// The [`super::extent::checksum`] of two consecutive ranges. That of an empty range is 0.
pub(crate) fn join(first: u64, second: u64, second_bytes: u64) -> u64 {
    let high = CRC_32.shift(first >> 32, second_bytes);
    let low = CRC_32C.shift(first & 0xffff_ffff, second_bytes);
    ((high << 32) | low) ^ second
}

/// All values have 32 bits, of which the highest stands for x^0.
struct Polynomial {
    bits: u64,
    /// Entry n is x^(8 * 2^n), the factor that shifts a CRC by 2^n bytes.
    factors: [u64; 64],
}

impl Polynomial {
    const fn new(bits: u64) -> Self {
        let (mut factors, mut factor) = ([0; 64], 1 << (31 - 8));
        let mut unset = factors.as_mut_slice();
        while let [next, rest @ ..] = unset {
            *next = factor;
            factor = multiply(factor, factor, bits);
            unset = rest;
        }
        Self { bits, factors }
    }

    fn shift(&self, mut crc: u64, bytes: u64) -> u64 {
        for (bit, &factor) in self.factors.iter().enumerate() {
            if (bytes >> bit) & 1 == 1 {
                crc = multiply(crc, factor, self.bits);
            }
        }
        crc
    }
}

const fn multiply(left: u64, mut right: u64, modulus: u64) -> u64 {
    let (mut product, mut bit) = (0, 32);
    while bit > 0 {
        bit -= 1;
        product ^= ((left >> bit) & 1) * right;
        right = (right >> 1) ^ ((right & 1) * modulus);
    }
    product
}

#[cfg(test)]
mod tests {
    use super::super::extent::checksum;
    use super::join;

    #[test]
    fn joined_checksums_equal_that_of_the_whole() {
        let mut whole = vec![0; 1 << 20];
        fastrand::Rng::with_seed(1).fill(&mut whole);
        for middle in [0, 1, 77_777, whole.len() - 1, whole.len()] {
            let (first, second) = whole.split_at(middle);
            let joined = join(checksum(first), checksum(second), second.len() as u64);
            assert_eq!(joined, checksum(&whole), "{middle}");
        }
    }
}
