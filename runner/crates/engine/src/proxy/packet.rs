//! Parses and rewrites the IP packets of nodes that run in their own network namespaces.
//!
//! Node N has the address 10.0.0.N, and the runner with all its clients has one more address. Rules
//! must distinguish the clients, so each client reaches node N at its own alias 10.x.y.N, where x
//! and y encode the client's number. The node sees a source address with the same x and y. Packets
//! with x = y = 0 are the runner's own requests, to which no rule applies.

use std::net::Ipv4Addr;

use super::Endpoint;

/// The last byte of the runner's address.
pub(super) const RUNNER: u8 = 253;

/// The offset of the IP packet, after a `virtio_net_hdr` and an Ethernet header.
const IP: usize = 10 + 14;
/// `VIRTIO_NET_HDR_F_NEEDS_CSUM`: the checksum field only covers the pseudo-header, and the
/// receiver does not verify it.
const IS_PARTIAL: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const FIN: u8 = 1;
const SYN: u8 = 2;
const RST: u8 = 4;
const ACK: u8 = 16;

/// The alias at which a client reaches a node.
pub(super) fn client_alias(client: u32, node: u8) -> Ipv4Addr {
    let [_, _, high, low] = (client + 1).to_be_bytes();
    Ipv4Addr::new(10, high, low, node)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    /// The interface to send the packet to: 0 for the runner, otherwise the node's number.
    pub(super) wire: u8,
    /// The sender and the receiver. `None` for the runner's own requests and their replies.
    pub(super) endpoints: Option<(Endpoint, Endpoint)>,
}

/// A complete frame that contains an IPv4 packet.
#[derive(Debug)]
pub(super) struct Packet<'a>(&'a mut [u8]);

impl<'a> Packet<'a> {
    /// Returns `None` if the frame is not IPv4 or is too short.
    pub(super) fn parse(frame: &'a mut [u8]) -> Option<Self> {
        let is_whole = frame.len() >= IP + 20 && frame[IP] >> 4 == 4;
        let packet = Self(frame);
        (is_whole && packet.0.len() >= packet.payload_offset()).then_some(packet)
    }

    /// Finds the destination of a packet that arrived on this interface, and rewrites its addresses
    /// to those that the receiver expects.
    pub(super) fn route(&mut self, wire: u8) -> Option<Route> {
        let [_, high, low, last] = self.0[IP + 16..IP + 20].try_into().ok()?;
        let to = if last == RUNNER { 0 } else { last };
        let client = u32::from_be_bytes([0, 0, high, low]).checked_sub(1).map(Endpoint::Client);
        let node = |number: u8| Endpoint::Node(number.into());
        let way = match (wire, client, to) {
            (0, None, 1..) | (1.., None, 0) => None,
            (0, Some(client), 1..) => Some((client, node(to))),
            (1.., Some(client), 0) => Some((node(wire), client)),
            (1.., None, 1..) => Some((node(wire), node(to))),
            _ => return None,
        };
        if client.is_some() {
            let own = self.0[IP + 15];
            self.readdress([10, high, low, own, 10, 0, 0, last]);
        }
        Some(Route { wire: to, endpoints: way })
    }

    pub(super) fn is_syn(&self) -> bool {
        self.tcp().is_some_and(|tcp| tcp[13] & (SYN | ACK) == SYN)
    }

    /// Builds the TCP RST that answers this packet. Returns `None` if it is not TCP, or is itself
    /// an RST.
    pub(super) fn reset_reply(&self) -> Option<Vec<u8>> {
        let tcp = self.tcp().filter(|tcp| tcp[13] & RST == 0)?;
        let length = usize::from(u16::from_be_bytes([self.0[IP + 2], self.0[IP + 3]]));
        let header = self.payload_offset() - IP + usize::from(tcp[12] >> 4) * 4;
        let ends = u32::from(tcp[13] & SYN != 0) + u32::from(tcp[13] & FIN != 0);
        let sent = u32::try_from(length.saturating_sub(header)).unwrap_or(0) + ends;
        let sequence = u32::from_be_bytes(tcp[4..8].try_into().ok()?).wrapping_add(sent);
        // RFC 9293, section 3.5.2: if the segment has an ACK, the RST takes its sequence number
        // from that. Otherwise the RST acknowledges the segment.
        let (numbers, flags) = match tcp[13] & ACK {
            0 => ([[0; 4], sequence.to_be_bytes()].concat(), RST | ACK),
            _ => ([&tcp[8..12], &[0; 4]].concat(), RST),
        };
        let mut frame = vec![0; IP + 40];
        // The TCP checksum starts at the TCP header, and is stored 16 bytes into it.
        frame[0] = IS_PARTIAL;
        frame[6..8].copy_from_slice(&(14_u16 + 20).to_ne_bytes());
        frame[8..10].copy_from_slice(&16_u16.to_ne_bytes());
        frame[10..IP].copy_from_slice(&self.0[10..IP]);
        frame[IP..IP + 12].copy_from_slice(&[0x45, 0, 0, 40, 0, 0, 0x40, 0, 64, TCP, 0, 0]);
        frame[IP + 12..IP + 16].copy_from_slice(&self.0[IP + 16..IP + 20]);
        frame[IP + 16..IP + 20].copy_from_slice(&self.0[IP + 12..IP + 16]);
        let sum = !sum(0, &frame[IP..IP + 20]);
        frame[IP + 10..IP + 12].copy_from_slice(&sum.to_be_bytes());
        let segment = &mut frame[IP + 20..];
        segment[..2].copy_from_slice(&tcp[2..4]);
        segment[2..4].copy_from_slice(&tcp[..2]);
        segment[4..12].copy_from_slice(&numbers);
        (segment[12], segment[13]) = (5 << 4, flags);
        let partial = self::sum(TCP.into(), &frame[IP + 12..IP + 20]);
        let partial = self::sum(partial, &20_u16.to_be_bytes());
        frame[IP + 36..IP + 38].copy_from_slice(&partial.to_be_bytes());
        Some(frame)
    }

    pub(super) fn frame(&self) -> &[u8] {
        self.0
    }

    /// The offset of the IP payload.
    fn payload_offset(&self) -> usize {
        IP + usize::from(self.0[IP] & 15) * 4
    }

    /// Whether this is an unfragmented packet or a first fragment.
    fn is_first(&self) -> bool {
        u16::from_be_bytes([self.0[IP + 6], self.0[IP + 7]]) & 0x1fff == 0
    }

    fn tcp(&self) -> Option<&[u8]> {
        let segment = &self.0[self.payload_offset()..];
        (self.0[IP + 9] == TCP && self.is_first() && segment.len() >= 20).then_some(segment)
    }

    /// Replaces the source and destination addresses, and updates the checksums that cover them.
    fn readdress(&mut self, new: [u8; 8]) {
        let old: [u8; 8] = self.0[IP + 12..IP + 20].try_into().expect("the slice has 8 bytes");
        self.0[IP + 12..IP + 20].copy_from_slice(&new);
        self.update_checksum(IP + 10, old, new, false);
        let payload_offset = self.payload_offset();
        let is_partial = self.0[0] & IS_PARTIAL != 0;
        match (self.is_first(), self.0[IP + 9]) {
            (true, TCP) => self.update_checksum(payload_offset + 16, old, new, is_partial),
            // The checksum is optional in UDP.
            (true, UDP) if self.0.get(payload_offset + 6..payload_offset + 8) != Some(&[0, 0]) => {
                self.update_checksum(payload_offset + 6, old, new, is_partial);
            }
            _ => {}
        }
    }

    /// Updates a checksum incrementally (RFC 1624). A complete checksum is stored as its
    /// complement, and a partial one is not.
    fn update_checksum(&mut self, at: usize, old: [u8; 8], new: [u8; 8], is_partial: bool) {
        let Some(field) = self.0.get_mut(at..at + 2) else { return };
        let stored = u16::from_be_bytes([field[0], field[1]]);
        let plain = if is_partial { stored } else { !stored };
        let updated = sum(sum(plain, &old.map(|byte| !byte)), &new);
        let stored = if is_partial { updated } else { !updated };
        field.copy_from_slice(&stored.to_be_bytes());
    }
}

/// The Internet checksum (RFC 1071) of an even number of bytes.
fn sum(before: u16, bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks::<2>().0.iter().map(|pair| u32::from(u16::from_be_bytes(*pair)));
    let total = words.sum::<u32>() + u32::from(before);
    let folded = (total >> 16) + (total & 0xffff);
    u16::try_from((folded >> 16) + (folded & 0xffff)).expect("the sum is folded to 16 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: [u8; 4] = [10, 0, 0, 1];
    const B: [u8; 4] = [10, 0, 0, 2];
    const US: [u8; 4] = [10, 0, 0, RUNNER];

    /// A TCP or UDP frame with seven bytes of payload.
    fn frame(protocol: u8, from: [u8; 4], to: [u8; 4], flags: u8, is_partial: bool) -> Vec<u8> {
        let header = if protocol == TCP { 20 } else { 8 };
        let length = 20 + header + 7;
        let mut frame = vec![0; IP + usize::from(length)];
        frame[0] = u8::from(is_partial);
        frame[IP..IP + 10].copy_from_slice(&[0x45, 0, 0, length, 7, 7, 0, 0, 64, protocol]);
        frame[IP + 12..IP + 16].copy_from_slice(&from);
        frame[IP + 16..IP + 20].copy_from_slice(&to);
        let own = !sum(0, &frame[IP..IP + 20]);
        frame[IP + 10..IP + 12].copy_from_slice(&own.to_be_bytes());
        let segment = IP + 20;
        frame[segment..segment + 4].copy_from_slice(&[0x1b, 0xbc, 0x90, 0x01]);
        let field = if protocol == TCP {
            frame[segment + 4..segment + 12].copy_from_slice(&[0, 0, 1, 0, 0, 0, 2, 0]);
            frame[segment + 12] = 5 << 4;
            frame[segment + 13] = flags;
            segment + 16
        } else {
            segment + 6
        };
        let stored = match is_partial {
            true => addresses(&frame),
            false => !segment_sum(&frame),
        };
        frame[field..field + 2].copy_from_slice(&stored.to_be_bytes());
        frame
    }

    /// The checksum of the pseudo-header.
    fn addresses(frame: &[u8]) -> u16 {
        let length = u16::try_from(frame.len() - IP - 20).unwrap();
        let own = sum(frame[IP + 9].into(), &frame[IP + 12..IP + 20]);
        sum(own, &length.to_be_bytes())
    }

    fn segment_sum(frame: &[u8]) -> u16 {
        let mut segment = frame[IP + 20..].to_vec();
        segment.resize(segment.len().next_multiple_of(2), 0);
        sum(addresses(frame), &segment)
    }

    /// Whether a kernel would accept the checksums.
    fn has_valid_checksums(frame: &[u8]) -> bool {
        let field = IP + 20 + if frame[IP + 9] == TCP { 16 } else { 6 };
        let is_ours = match frame[0] & IS_PARTIAL {
            0 => segment_sum(frame) == 0xffff,
            _ => frame[field..field + 2] == addresses(frame).to_be_bytes(),
        };
        is_ours && sum(0, &frame[IP..IP + 20]) == 0xffff
    }

    fn ends(frame: &[u8]) -> ([u8; 4], [u8; 4]) {
        let at = |offset: usize| frame[offset..offset + 4].try_into().unwrap();
        (at(IP + 12), at(IP + 16))
    }

    #[test]
    fn packets_are_routed_and_rewritten_with_valid_checksums() {
        let (client, node) = (Endpoint::Client(299), Endpoint::Node);
        let (there, back) = ([10, 1, 44, 2], [10, 1, 44, RUNNER]);
        assert_eq!(client_alias(299, 2).octets(), there);
        for (wire, from, to, route, seen) in [
            (1, A, B, Some((2, Some((node(1), node(2))))), (A, B)),
            (0, US, there, Some((2, Some((client, node(2))))), (back, B)),
            (2, B, back, Some((0, Some((node(2), client)))), (there, US)),
            (0, US, B, Some((2, None)), (US, B)),
            (2, B, US, Some((0, None)), (B, US)),
            (0, US, US, None, (US, US)),
            (1, A, there, None, (A, there)),
        ] {
            for (protocol, is_partial) in [(TCP, true), (TCP, false), (UDP, true), (UDP, false)] {
                let mut frame = frame(protocol, from, to, ACK, is_partial);
                assert!(has_valid_checksums(&frame));
                let found = Packet::parse(&mut frame).unwrap().route(wire);
                assert_eq!(
                    found,
                    route.map(|(wire, way)| Route { wire, endpoints: way }),
                    "{from:?} {to:?}"
                );
                assert_eq!(ends(&frame), seen);
                assert!(has_valid_checksums(&frame), "{from:?} {to:?} {protocol} {is_partial}");
            }
        }
    }

    #[test]
    fn an_rst_matches_its_segment_and_is_never_answered_with_another() {
        for (flags, numbers, expected) in [
            (SYN, [0, 0, 0, 0, 0, 0, 1, 8], RST | ACK),
            (ACK, [0, 0, 2, 0, 0, 0, 0, 0], RST),
            (FIN | ACK, [0, 0, 2, 0, 0, 0, 0, 0], RST),
        ] {
            let mut sent = frame(TCP, A, B, flags, true);
            let packet = Packet::parse(&mut sent).unwrap();
            assert_eq!(packet.is_syn(), flags == SYN);
            let mut refusal = packet.reset_reply().unwrap();
            assert!(has_valid_checksums(&refusal));
            assert_eq!(ends(&refusal), (B, A));
            assert_eq!(refusal[IP + 20..IP + 24], [0x90, 0x01, 0x1b, 0xbc]);
            assert_eq!(refusal[IP + 24..IP + 32], numbers);
            assert_eq!(refusal[IP + 33], expected);
            assert_eq!(Packet::parse(&mut refusal).unwrap().reset_reply(), None);
        }
        assert_eq!(Packet::parse(&mut frame(UDP, A, B, 0, true)).unwrap().reset_reply(), None);
    }

    #[test]
    fn truncated_and_ipv6_frames_are_rejected() {
        let whole = frame(TCP, A, B, ACK, false);
        for length in 0..IP + 20 {
            assert!(Packet::parse(&mut whole[..length].to_vec()).is_none(), "{length}");
        }
        for length in IP + 20..whole.len() {
            let mut cut = whole[..length].to_vec();
            let mut packet = Packet::parse(&mut cut).unwrap();
            packet.route(1);
            packet.reset_reply();
        }
        let mut of_six = whole;
        of_six[IP] = 0x60;
        assert!(Packet::parse(&mut of_six).is_none());
    }
}
