//! Parsing of offset and timestamp arguments.

use synod_client::consumer::Start;

use super::time;

/// Where reading begins or ends: `beginning`, `end`, an offset, `-N` for the last N, or a time.
pub(crate) fn parse(text: &str) -> Result<Start, String> {
    // A sign inside ("--5", "-+5") is an error that parsing would let through.
    let number = |digits: &str| {
        let is_plain = digits.bytes().all(|digit| digit.is_ascii_digit());
        digits.parse::<u64>().ok().filter(|_| is_plain)
    };
    match text {
        "beginning" | "earliest" | "start" => return Ok(Start::Beginning),
        "end" | "latest" => return Ok(Start::End),
        _ => {}
    }
    if let Some(offset) = number(text) {
        return Ok(Start::Offset(offset));
    }
    if let Some(count) = text.strip_prefix('-').and_then(number) {
        return Ok(Start::Last(count));
    }
    time::parse(text).map(Start::Timestamp).map_err(|_| {
        let forms = time::FORMS;
        format!(
            "'{text}' is not a valid position: expected beginning, end, an offset, -N for the \
             last N records, {forms}"
        )
    })
}

/// The partition and the offset of one record.
pub(crate) fn parse_position(text: &str) -> Result<(i32, i64), &'static str> {
    let (partition, offset) = text.split_once(':').unwrap_or(("0", text));
    partition.parse().ok().zip(offset.parse().ok()).ok_or("expected an offset such as 17 or 2:17")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kcat_style_offsets_and_timestamps_are_parsed() {
        assert_eq!(parse("beginning"), Ok(Start::Beginning));
        assert_eq!(parse("end"), Ok(Start::End));
        assert_eq!(parse("0"), Ok(Start::Offset(0)));
        assert_eq!(parse("-10"), Ok(Start::Last(10)));
        for time in ["@1700000000000", "@1700000000", "2023-11-14T22:13:20"] {
            assert_eq!(parse(time), Ok(Start::Timestamp(1_700_000_000_000)), "{time}");
        }
        assert!(matches!(parse("-10m"), Ok(Start::Timestamp(_))));
        for bad in
            ["", "-", "@", "@-1", "--5", "-+5", "+5", "1.5", "middle", "@99999999999999999999"]
        {
            assert!(parse(bad).is_err_and(|error| error.contains(bad)), "{bad}");
        }
    }
}
