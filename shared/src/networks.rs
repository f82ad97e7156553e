//! The networks that jobs may reach by URL from a worker.
//!
//! A worker always refuses the addresses at which cloud machines get their credentials, whatever
//! this list says.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use derive_more::Display;

/// The worker label that lists these networks. Absent if jobs may reach every network.
pub const NETWORKS_LABEL: &str = "url-networks";

const ANY: &str = "any";
const PUBLIC: &str = "public";
const NONE: &str = "none";
const SEPARATOR: &str = ",";

/// The NAT64 prefix. Gateways translate these IPv6 addresses to IPv4.
const TRANSLATED: [u16; 6] = [0x64, 0xff9b, 0, 0, 0, 0];

/// Non-public networks: loopback, private, link-local, unique-local, shared, reserved and multicast
/// addresses, and tunnel addresses, which embed other addresses.
const INTERNAL: [Network; 15] = [
    Network::v4([0, 0], 8),
    Network::v4([10, 0], 8),
    Network::v4([100, 64], 10),
    Network::v4([127, 0], 8),
    Network::v4([169, 254], 16),
    Network::v4([172, 16], 12),
    Network::v4([192, 0], 24),
    Network::v4([192, 168], 16),
    Network::v4([198, 18], 15),
    Network::v4([224, 0], 3),
    // Public IPv6 addresses are in 2000::/3.
    Network::v6(0, 3),
    Network::v6(0x4000, 2),
    Network::v6(0x8000, 1),
    Network::v6(0x2001, 32),
    Network::v6(0x2002, 16),
];

/// A network in CIDR notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{address}/{bits}")]
struct Network {
    address: IpAddr,
    /// How many leading bits its addresses have in common.
    bits: u8,
}

impl Network {
    const fn v4([first, second]: [u8; 2], bits: u8) -> Self {
        Self {
            address: IpAddr::V4(Ipv4Addr::new(first, second, 0, 0)),
            bits,
        }
    }

    const fn v6(first: u16, bits: u8) -> Self {
        Self {
            address: IpAddr::V6(Ipv6Addr::new(first, 0, 0, 0, 0, 0, 0, 0)),
            bits,
        }
    }

    fn has(&self, address: IpAddr) -> bool {
        let start = |address| leading_bits(address, self.bits);
        self.address.is_ipv4() == address.is_ipv4() && start(self.address) == start(address)
    }
}

fn leading_bits(address: IpAddr, bits: u8) -> u128 {
    let all = match address {
        IpAddr::V4(address) => u128::from(u32::from(address)) << 96,
        IpAddr::V6(address) => u128::from(address),
    };
    all.checked_shr(128 - u32::from(bits)).unwrap_or(0)
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected =
            || format!("`{text}` is not {ANY}, {PUBLIC}, {NONE} or a network like 10.1.0.0/16");
        let (address, bits) = text.split_once('/').ok_or_else(expected)?;
        let address: IpAddr = address.parse().map_err(|_| expected())?;
        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        let bits: u8 = bits.parse().map_err(|_| expected())?;
        if bits > bits_max {
            return Err(expected());
        }
        Ok(Self { address, bits })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    Any,
    Public,
    Network(Network),
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str(ANY),
            Self::Public => f.write_str(PUBLIC),
            Self::Network(network) => network.fmt(f),
        }
    }
}

/// A list of networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Networks(Vec<Entry>);

impl Default for Networks {
    /// Returns all networks.
    fn default() -> Self {
        Self(vec![Entry::Any])
    }
}

impl Networks {
    /// Returns the public internet, without any internal network.
    #[must_use]
    pub fn public() -> Self {
        Self(vec![Entry::Public])
    }

    /// Returns true if every network is in the list.
    #[must_use]
    pub fn are_all(&self) -> bool {
        self.0.contains(&Entry::Any)
    }

    /// Returns true if the list is empty.
    #[must_use]
    pub fn are_none(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the label that [`fmt::Display`] writes. Returns all networks if there is no label, or
    /// if only a newer release can read the label.
    #[must_use]
    pub fn from_label(label: Option<&str>) -> Self {
        let read = |text: &str| {
            let lists = text.split(SEPARATOR).map(str::parse::<Self>);
            lists.collect::<Result<Self, String>>().ok()
        };
        label.and_then(read).unwrap_or_default()
    }

    /// Returns true if a URL may lead to one of the networks, as far as the URL alone shows. Only a
    /// worker can resolve host names, so a worker may still refuse a URL that passes this check.
    #[must_use]
    pub fn may_have(&self, url: &str) -> bool {
        !self.are_none() && address_of(url).is_none_or(|address| self.have(address))
    }

    /// Returns true if an address is in one of the networks.
    #[must_use]
    pub fn have(&self, address: IpAddr) -> bool {
        let address = meant(address);
        self.0.iter().any(|entry| match entry {
            Entry::Any => true,
            Entry::Public => !INTERNAL.iter().any(|internal| internal.has(address)),
            Entry::Network(network) => network.has(address),
        })
    }
}

/// Returns the IPv4 address that an IPv6 address stands for, or else the address itself.
#[must_use]
pub fn meant(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) if address.segments().starts_with(&TRANSLATED) => {
            let [.., a, b, c, d] = address.octets();
            IpAddr::V4(Ipv4Addr::new(a, b, c, d))
        }
        address => address,
    }
}

/// Returns the address that a web URL has in place of a host name. Unusual forms of addresses count
/// as names here.
fn address_of(url: &str) -> Option<IpAddr> {
    let rest = url.strip_prefix("http://");
    let rest = rest.or_else(|| url.strip_prefix("https://"))?;
    let place = rest.split(['/', '\\', '?', '#']).next()?;
    let host = place.rsplit('@').next()?;
    if let Some(bracketed) = host.strip_prefix('[') {
        let (address, _port) = bracketed.split_once(']')?;
        return address.parse().map(IpAddr::V6).ok();
    }
    let host = host.split(':').next()?;
    host.parse().map(IpAddr::V4).ok()
}

/// Reads one entry, or `none`.
impl FromStr for Networks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(Self(match text {
            ANY => vec![Entry::Any],
            PUBLIC => vec![Entry::Public],
            NONE => Vec::new(),
            network => vec![Entry::Network(network.parse()?)],
        }))
    }
}

/// Concatenates lists.
impl FromIterator<Networks> for Networks {
    fn from_iter<I: IntoIterator<Item = Networks>>(lists: I) -> Self {
        Self(lists.into_iter().flat_map(|list| list.0).collect())
    }
}

impl fmt::Display for Networks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.are_none() {
            return f.write_str(NONE);
        }
        let entries: Vec<String> = self.0.iter().map(Entry::to_string).collect();
        f.write_str(&entries.join(SEPARATOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Networks, String> {
        text.split(',').map(str::parse::<Networks>).collect()
    }

    #[test]
    fn public_networks_hold_no_internal_address_however_it_is_written() {
        let public = Networks::public();
        for (address, is_public) in [
            ("8.8.8.8", true),
            ("172.32.0.1", true),
            ("2606:4700::1111", true),
            ("64:ff9b::808:808", true),
            ("0.0.0.0", false),
            ("10.1.2.3", false),
            ("100.64.0.1", false),
            ("127.0.0.1", false),
            ("169.254.0.1", false),
            ("172.31.255.255", false),
            ("192.168.1.1", false),
            ("255.255.255.255", false),
            ("::", false),
            ("::1", false),
            ("::ffff:10.1.2.3", false),
            ("64:ff9b::10.1.2.3", false),
            ("fd00::1", false),
            ("fe80::1", false),
            ("2002:a01:203::1", false),
        ] {
            let address: IpAddr = address.parse().unwrap();
            assert_eq!(public.have(address), is_public, "{address}");
            assert!(Networks::default().have(address), "{address}");
        }
    }

    #[test]
    fn list_has_what_one_of_its_entries_has() {
        let some = read("10.1.0.0/16,fd00::/8,public").unwrap();
        for (address, is_in) in [
            ("10.1.255.1", true),
            ("10.2.0.1", false),
            ("fd12::1", true),
            ("fe80::1", false),
            ("8.8.8.8", true),
        ] {
            assert_eq!(some.have(address.parse().unwrap()), is_in, "{address}");
        }
        assert_eq!(some.to_string(), "10.1.0.0/16,fd00::/8,public");
        let none = read("none").unwrap();
        assert!(none.are_none() && !none.have("8.8.8.8".parse().unwrap()));
        assert_eq!(none.to_string(), "none");
        assert!(read("0.0.0.0/0").unwrap().have("8.8.8.8".parse().unwrap()));
    }

    #[test]
    fn url_is_closed_if_it_names_a_closed_address_or_if_no_network_is_open() {
        let some = Networks::from_label(Some("public,10.1.0.0/16"));
        for (url, may_have) in [
            ("http://10.1.2.3/a", true),
            ("http://10.2.0.1:8080/a", false),
            ("https://10.2.0.1?a", false),
            ("http://[::1]:80/a", false),
            ("http://[2606:4700::1111]/a", true),
            ("https://example.org/10.2.0.1", true),
            ("s3://10.2.0.1/a", true),
        ] {
            assert_eq!(some.may_have(url), may_have, "{url}");
            assert!(Networks::from_label(None).may_have(url), "{url}");
            assert!(!Networks::from_label(Some("none")).may_have(url), "{url}");
        }
        assert!(Networks::from_label(Some("a later form")).are_all());
    }

    #[test]
    fn what_is_no_network_is_refused_with_an_example() {
        for text in [
            "10.0.0.0",
            "10.0.0.0/33",
            "example.org/8",
            "privat",
            "",
            "::/129",
        ] {
            let problem = read(text).unwrap_err();
            assert!(problem.contains("10.1.0.0/16"), "{problem}");
        }
    }
}
