//! Reads the kernel's count of packets dropped from the input backlog.

use std::fs;

/// Packets dropped since boot because the backlog exceeded `net.core.netdev_max_backlog`; zero if
/// unknown. This also affects loopback, where a drop stalls a TCP connection for at least 200 ms.
pub(crate) fn packet_drops() -> u64 {
    let text = fs::read_to_string("/proc/net/softnet_stat");
    text.map_or(0, |text| drops(&text))
}

/// Sums the second hexadecimal column; there is one line per CPU.
fn drops(text: &str) -> u64 {
    let column = text
        .lines()
        .filter_map(|line| line.split_whitespace().nth(1));
    column
        .filter_map(|number| u64::from_str_radix(number, 16).ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drops_of_all_processors_add_up() {
        let text = "03c81f5d 00001c16 00000054 00000000\n029142ff 0000088f 0000002a 00000000\n";
        assert_eq!(drops(text), 0x1c16 + 0x88f);
        assert_eq!(drops(""), 0);
        assert!(fs::exists("/proc/net/softnet_stat").unwrap());
    }
}
