//! Formats numbers for display, with three significant digits and a suitable unit.

/// Formats a value with three significant digits and no exponent: `0.412`, `4.12`, `41.2`, `412`, `4123`.
pub fn significant(value: f64) -> String {
    let magnitude = value.abs();
    if magnitude >= 99.95 || magnitude == 0.0 {
        format!("{value:.0}")
    } else if magnitude >= 9.995 {
        format!("{value:.1}")
    } else if magnitude >= 0.9995 {
        format!("{value:.2}")
    } else {
        format!("{value:.3}")
    }
}

/// Like [`significant`], but without trailing zeros, for axis labels: `0`, `12.5`, `20`.
pub fn significant_trimmed(value: f64) -> String {
    let text = significant(value);
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_string() } else { text }
}

/// Formats a latency given in nanoseconds: `412 ns`, `41.2 µs`, `4.12 ms`, `1.20 s`.
pub fn latency(ns: u64) -> String {
    let ns = ns as f64;
    let (scaled, unit) = if ns < 999.5 {
        (ns, "ns")
    } else if ns < 999.5e3 {
        (ns / 1e3, "µs")
    } else if ns < 999.5e6 {
        (ns / 1e6, "ms")
    } else {
        (ns / 1e9, "s")
    };
    format!("{} {unit}", significant(scaled))
}

/// Formats nanoseconds as milliseconds without a unit, for tables whose heading gives it.
pub fn milliseconds(ns: u64) -> String {
    let ms = ns as f64 / 1e6;
    if ms >= 99.95 { format!("{ms:.0}") } else { significant(ms) }
}

/// Formats a count or rate with a decimal prefix: `412`, `20.0k`, `1.20M`.
pub fn count(value: f64) -> String {
    if value >= 999.5e6 {
        format!("{}G", significant(value / 1e9))
    } else if value >= 999.5e3 {
        format!("{}M", significant(value / 1e6))
    } else if value >= 999.5 {
        format!("{}k", significant(value / 1e3))
    } else {
        significant(value)
    }
}

/// Formats an integer with thousands separators: `600,000`.
pub fn grouped(value: u64) -> String {
    let digits = value.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a byte count with a binary prefix: `512 B`, `16.0 KiB`, `23.5 GiB`.
pub fn bytes(value: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if value < 1024 {
        return format!("{value} B");
    }
    let mut scaled = value as f64 / 1024.0;
    let mut unit = 0;
    while scaled >= 1023.5 && unit + 1 < UNITS.len() {
        scaled /= 1024.0;
        unit += 1;
    }
    format!("{} {}", significant_trimmed(scaled), UNITS[unit])
}

/// Formats a value with its unit. Latencies and byte counts are rescaled to a suitable unit.
pub fn with_unit(value: f64, unit: &str) -> String {
    match unit {
        "µs" | "us" => latency((value * 1e3).round() as u64),
        "ms" => latency((value * 1e6).round() as u64),
        "bytes" => bytes(value.round() as u64),
        "of 1" => percent(value),
        _ if value.abs() >= 1e4 => format!("{} {unit}", grouped(value.round() as u64)),
        _ => format!("{} {unit}", significant(value)),
    }
}

/// Formats an approximate duration: `45 s`, `12 minutes`, `2.0 hours`.
pub fn about(seconds: f64) -> String {
    let minutes = (seconds / 60.0).ceil();
    match () {
        () if seconds < 90.0 => format!("{seconds:.0} s"),
        () if minutes < 90.0 => format!("{minutes:.0} minutes"),
        () => format!("{:.1} hours", seconds / 3600.0),
    }
}

/// Formats a fraction as a percentage: `0.0 %`.
pub fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

/// Formats a ratio as a change, such as `+8.1 %` or `−2.0 %`. Ratios below 0.5 or above 2 become factors, such as
/// `×0.32` or `×3.12`.
pub fn change(ratio: f64) -> String {
    if !(0.5..=2.0).contains(&ratio) {
        return format!("×{}", significant(ratio));
    }
    let percent = (ratio - 1.0) * 100.0;
    if percent.abs() < 0.05 {
        "±0.0 %".to_string()
    } else {
        format!("{}{:.1} %", if percent < 0.0 { '−' } else { '+' }, percent.abs())
    }
}

/// Formats a count with its noun, such as `1 thread` or `1,200 threads`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_is_chosen_by_magnitude() {
        assert_eq!(latency(0), "0 ns");
        assert_eq!(latency(999), "999 ns");
        assert_eq!(latency(1_000), "1.00 µs");
        assert_eq!(latency(412_300), "412 µs");
        assert_eq!(latency(999_700), "1.00 ms");
        assert_eq!(latency(1_204_000_000), "1.20 s");
        assert_eq!(milliseconds(412_300), "0.412");
        assert_eq!(milliseconds(250_000_000), "250");
        assert_eq!(count(20_000.0), "20.0k");
        assert_eq!(count(999_600.0), "1.00M");
        assert_eq!(grouped(600_000), "600,000");
        assert_eq!(grouped(12), "12");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(16 << 10), "16 KiB");
        assert_eq!(bytes(25_276_502_016), "23.5 GiB");
        assert_eq!([12.0, 23_456.0].map(|value| with_unit(value, "MB/s")), ["12.0 MB/s", "23,456 MB/s"]);
        assert_eq!([with_unit(412.3, "us"), with_unit(1_204.0, "ms")], ["412 µs", "1.20 s"]);
        assert_eq!([45.0, 121.0, 7_200.0].map(about), ["45 s", "3 minutes", "2.0 hours"]);
        assert_eq!(percent(0.0123), "1.2 %");
        let changes = [1.081, 0.98, 1.0001, 3.12, 0.32, 2.0].map(change);
        assert_eq!(changes, ["+8.1 %", "−2.0 %", "±0.0 %", "×3.12", "×0.320", "+100.0 %"]);
    }
}
