//! An SQL function that decodes the binary frame of a power meter.

use skein_plugin::{Arguments, Output, hooks};

/// A 16-bit ID, then 32 bits of watt-hours, both big-endian, then a signed byte of degrees.
fn decode_meter(arguments: &Arguments) -> Result<Output, String> {
    let frame = arguments.at(0).unwrap_or_default();
    let &[id_high, id_low, ref energy @ .., degrees] = <&[u8; 7]>::try_from(&frame[..])
        .map_err(|_| format!("expected 7 bytes, found {}", frame.len()))?;
    let (id, wh) = (
        u16::from_be_bytes([id_high, id_low]),
        u32::from_be_bytes(*energy),
    );
    let degrees = degrees.cast_signed();
    Ok(Output::Json(format!(
        r#"{{"id":{id},"wh":{wh},"temp":{degrees}}}"#
    )))
}

hooks! { function: decode_meter }
