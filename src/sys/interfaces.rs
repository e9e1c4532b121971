//! The addresses of this machine's network interfaces.

use std::io;
use std::net::IpAddr;

/// All IPv4 and IPv6 addresses, including loopback.
pub(crate) fn interface_addresses() -> io::Result<Vec<IpAddr>> {
    let mut list = std::ptr::null_mut();
    // SAFETY: the argument points to a writable pointer.
    if unsafe { libc::getifaddrs(&raw mut list) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let mut addresses = Vec::new();
    // SAFETY: each pointer of the list is null or valid until it is freed below, and the family of an address determines its type.
    unsafe {
        let mut next = list;
        while let Some(interface) = next.as_ref() {
            let address = interface.ifa_addr;
            match address.as_ref().map(|address| i32::from(address.sa_family)) {
                Some(libc::AF_INET) => {
                    let v4 = address.cast::<libc::sockaddr_in>().read_unaligned();
                    addresses.push(v4.sin_addr.s_addr.to_ne_bytes().into());
                }
                Some(libc::AF_INET6) => {
                    let v6 = address.cast::<libc::sockaddr_in6>().read_unaligned();
                    addresses.push(v6.sin6_addr.s6_addr.into());
                }
                _ => {}
            }
            next = interface.ifa_next;
        }
        libc::freeifaddrs(list);
    }
    Ok(addresses)
}
