//! Converts between the raw socket addresses of `connect(2)` and [`SocketAddr`].

use std::net::{Ipv4Addr, SocketAddr};

/// The size of the largest supported address, `struct sockaddr_in6`.
pub(crate) const LENGTH_MAX: usize = 28;
/// The size of `struct sockaddr_in`.
const LENGTH_IPV4: usize = 16;
/// The kernel accepts an IPv6 address without its scope id.
const LENGTH_IPV6_MIN: usize = 24;

/// The destination of a `connect` call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    /// An IPv4-mapped address is converted to plain IPv4.
    pub(crate) address: SocketAddr,
    /// Whether the socket is an IPv6 socket, which accepts only IPv6 addresses.
    pub(crate) is_ipv6: bool,
}

impl Destination {
    /// Parses the address argument of `connect`. Returns `None` for other families than IPv4 and
    /// IPv6, and for addresses that the kernel would reject as too short.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let family = i32::from(u16::from_ne_bytes(bytes.get(..2)?.try_into().ok()?));
        let port = u16::from_be_bytes(bytes.get(2..4)?.try_into().ok()?);
        match family {
            libc::AF_INET if bytes.len() >= LENGTH_IPV4 => {
                let ip: [u8; 4] = bytes[4..8].try_into().ok()?;
                Some(Self { address: SocketAddr::from((ip, port)), is_ipv6: false })
            }
            libc::AF_INET6 if bytes.len() >= LENGTH_IPV6_MIN => {
                let ip: [u8; 16] = bytes[8..24].try_into().ok()?;
                let mut address = SocketAddr::from((ip, port));
                address.set_ip(address.ip().to_canonical());
                Some(Self { address, is_ipv6: true })
            }
            _ => None,
        }
    }

    /// Converts `to` to the address family of the socket.
    pub(crate) fn same_form(&self, to: SocketAddr) -> SocketAddr {
        match to {
            SocketAddr::V4(to) if self.is_ipv6 => {
                SocketAddr::from((to.ip().to_ipv6_mapped(), to.port()))
            }
            _ => to,
        }
    }

    /// Returns the edits that make the raw address point to another port and IP address, as offsets
    /// and new bytes.
    pub(crate) fn changes(&self, to: Ipv4Addr, port: u16) -> [(u64, Vec<u8>); 2] {
        let ip = match self.is_ipv6 {
            true => (8, to.to_ipv6_mapped().octets().to_vec()),
            false => (4, to.octets().to_vec()),
        };
        [(2, port.to_be_bytes().to_vec()), ip]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_and_mapped_addresses_are_parsed_and_keep_their_family() {
        let mut v4 = [0; 16];
        v4[..2].copy_from_slice(&(libc::AF_INET as u16).to_ne_bytes());
        v4[2..8].copy_from_slice(&[0x1b, 0xbc, 127, 7, 7, 2]);
        let plain = Destination::parse(&v4).unwrap();
        assert_eq!(plain.address, "127.7.7.2:7100".parse().unwrap());
        let mut v6 = [0; 28];
        v6[..2].copy_from_slice(&(libc::AF_INET6 as u16).to_ne_bytes());
        v6[2..4].copy_from_slice(&[0x1b, 0xbc]);
        v6[18..24].copy_from_slice(&[0xff, 0xff, 127, 7, 7, 2]);
        let mapped = Destination::parse(&v6).unwrap();
        assert_eq!(mapped.address, plain.address);
        let to: SocketAddr = "127.0.0.1:9".parse().unwrap();
        assert_eq!(plain.same_form(to).to_string(), "127.0.0.1:9");
        assert_eq!(mapped.same_form(to).to_string(), "[::ffff:127.0.0.1]:9");
        for bytes in [&mut v4[..], &mut v6[..]] {
            for (at, new) in Destination::parse(bytes).unwrap().changes(Ipv4Addr::LOCALHOST, 9) {
                let at = usize::try_from(at).unwrap();
                bytes[at..at + new.len()].copy_from_slice(&new);
            }
            assert_eq!(Destination::parse(bytes).unwrap().address, to);
        }
        v6[18] = 0;
        let native = Destination::parse(&v6).unwrap();
        assert!(native.address.is_ipv6(), "{native:?}");
    }

    #[test]
    fn short_addresses_and_other_families_are_ignored() {
        let inet = (libc::AF_INET as u16).to_ne_bytes();
        let inet6 = (libc::AF_INET6 as u16).to_ne_bytes();
        for length in 0..=28 {
            let mut bytes = [0; 28];
            bytes[..2].copy_from_slice(&inet);
            assert_eq!(Destination::parse(&bytes[..length]).is_some(), length >= 16, "{length}");
            bytes[..2].copy_from_slice(&inet6);
            assert_eq!(Destination::parse(&bytes[..length]).is_some(), length >= 24, "{length}");
            bytes[..2].copy_from_slice(&(libc::AF_UNIX as u16).to_ne_bytes());
            assert_eq!(Destination::parse(&bytes[..length]), None);
        }
    }
}
