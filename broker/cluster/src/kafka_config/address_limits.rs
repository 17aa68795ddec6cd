//! The value of `max.connections.per.ip.overrides`: `10.0.0.7:100,[::1]:0`.

use std::net::IpAddr;

/// Each address with its connection limit; `None` for an item that is malformed.
pub fn parse(list: &str) -> impl Iterator<Item = Option<(IpAddr, usize)>> {
    list.split(',').filter(|item| !item.trim().is_empty()).map(|item| {
        let (address, limit) = item.rsplit_once(':')?;
        let address: IpAddr = address.trim().trim_matches(['[', ']']).parse().ok()?;
        Some((address.to_canonical(), limit.trim().parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_normalized_and_host_names_are_rejected() {
        let found: Vec<_> = parse("10.0.0.7:5, [::1]:0,::ffff:10.0.0.8:1,").flatten().collect();
        let wanted = [("10.0.0.7", 5), ("::1", 0), ("10.0.0.8", 1)];
        assert_eq!(found, wanted.map(|(address, limit)| (address.parse().unwrap(), limit)));
        assert!(parse("host:5,10.0.0.7,10.0.0.7:-1").eq([None; 3]));
    }
}
