//! Rounds the numbers in a plan, for shrinking.

/// Returns simpler variants, for shrinking to try, of a failpoint action such as `1*sleep(4333ms)`, each with one of
/// its numbers rounded down to one significant digit.
pub fn rounder(action: &str) -> Vec<String> {
    let mut variants = Vec::new();
    let mut from = 0;
    while let Some(offset) = action[from..].find(|c: char| c.is_ascii_digit()) {
        let start = from + offset;
        let end = action[start..].find(|c: char| !c.is_ascii_digit()).map_or(action.len(), |length| start + length);
        if let Ok(number) = action[start..end].parse::<u64>()
            && round_down(number, 1) != number
        {
            variants.push(format!("{}{}{}", &action[..start], round_down(number, 1), &action[end..]));
        }
        from = end;
    }
    variants
}

/// Rounds `number` down to `digits` significant digits.
pub fn round_down(number: u64, digits: u32) -> u64 {
    let length = number.checked_ilog10().map_or(1, |log| log + 1);
    let unit = 10_u64.pow(length.saturating_sub(digits));
    number / unit * unit
}
