//! Encodings, hashes and compression.

use std::io::Read;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use flate2::Compression;
use flate2::bufread::{
    DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder, ZlibDecoder, ZlibEncoder,
};
use md5::Md5;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;
use crate::json::{self, write_json};

pub(super) const GROUP: Group = Group {
    title: "Encoding, hashing and compression",
    introduction: "Binary results are strings. JSON cannot hold a string that is not UTF-8: the \
        rule or the action fails, so encode it as hexadecimal or Base64 first.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "json_encode(value)",
        "The value as compact JSON.",
        "json_encode([1, 2.0])",
        json_encode,
    ),
    function(
        "json_decode(text)",
        "The value of JSON text.",
        "json_decode('[1, true]')",
        |call| json::parse(call.cx, call.bytes(0)?)?.decode(call.cx),
    ),
    function(
        "base64_encode(data[, option[, option]])",
        "Base64. The options are `'no_padding'` and `'urlsafe'`.",
        "base64_encode('hi')",
        base64_encode,
    ),
    function(
        "base64_decode(text[, option[, option]])",
        "The inverse of `base64_encode`. White space is ignored.",
        "base64_decode('aGk', 'no_padding')",
        base64_decode,
    ),
    function(
        "bin2hexstr(data[, prefix])",
        "Upper-case hexadecimal digits after `prefix`.",
        "bin2hexstr('hi')",
        |call| hex(call, call.bytes_or(1, "")?, call.bytes(0)?, UPPER),
    ),
    function(
        "sqlserver_bin2hexstr(data)",
        "`bin2hexstr` with the prefix `0x`.",
        "sqlserver_bin2hexstr('hi')",
        |call| hex(call, b"0x", call.bytes(0)?, UPPER),
    ),
    function(
        "hexstr2bin(text[, prefix])",
        "The bytes of the hexadecimal digits after `prefix`. An odd number of digits gets a \
         leading zero.",
        "hexstr2bin('0x6869', '0x')",
        hexstr2bin,
    ),
    function(
        "md5(data)",
        "MD5, in lower-case hexadecimal.",
        "md5('hi')",
        digest::<Md5>,
    ),
    function(
        "sha(data)",
        "SHA-1, in lower-case hexadecimal.",
        "sha('hi')",
        digest::<Sha1>,
    ),
    function(
        "sha256(data)",
        "SHA-256, in lower-case hexadecimal.",
        "substr(sha256('hi'), 0, 16)",
        digest::<Sha256>,
    ),
    function(
        "hash(algorithm, data)",
        "The hash by `'md5'`, `'sha'`, `'sha1'`, `'sha224'`, `'sha256'`, `'sha384'` or \
         `'sha512'`.",
        "hash('md5', 'hi')",
        hash,
    ),
    function(
        "gzip(data)",
        "Compresses to the gzip format.",
        "gunzip(gzip('hi'))",
        |call| run_codec(call, |data| GzEncoder::new(data, Compression::default())),
    ),
    function(
        "gunzip(data)",
        "The inverse of `gzip`.",
        "gunzip(gzip('hi'))",
        |call| run_codec(call, MultiGzDecoder::new),
    ),
    function(
        "zip(data)",
        "Compresses to raw DEFLATE.",
        "unzip(zip('hi'))",
        |call| {
            run_codec(call, |data| {
                DeflateEncoder::new(data, Compression::default())
            })
        },
    ),
    function(
        "unzip(data)",
        "The inverse of `zip`.",
        "unzip(zip('hi'))",
        |call| run_codec(call, DeflateDecoder::new),
    ),
    function(
        "zip_compress(data)",
        "Compresses to the zlib format.",
        "zip_uncompress(zip_compress('hi'))",
        |call| run_codec(call, |data| ZlibEncoder::new(data, Compression::default())),
    ),
    function(
        "zip_uncompress(data)",
        "The inverse of `zip_compress`.",
        "zip_uncompress(zip_compress('hi'))",
        |call| run_codec(call, ZlibDecoder::new),
    ),
];

const UPPER: &[u8; 16] = b"0123456789ABCDEF";
const LOWER: &[u8; 16] = b"0123456789abcdef";

/// Steps for setting up a compressor or decompressor, whose tables are not in the arena.
const CODEC_STEPS: usize = 1000;

fn json_encode<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut text = call.buffer();
    write_json(&mut text, &call.value(0))?;
    Ok(text.into())
}

/// The engine for the options of `call`, and whether it pads.
fn base64_engine(call: &Call<'_>) -> Result<(GeneralPurpose, bool)> {
    let (mut alphabet, mut pads) = (&alphabet::STANDARD, true);
    for at in 1..call.arguments.len() {
        match call.choice(at, "'no_padding' or 'urlsafe'")? {
            "urlsafe" => alphabet = &alphabet::URL_SAFE,
            _ => pads = false,
        }
    }
    let padding = if pads {
        DecodePaddingMode::RequireCanonical
    } else {
        DecodePaddingMode::Indifferent
    };
    let config = GeneralPurposeConfig::new()
        .with_encode_padding(pads)
        .with_decode_padding_mode(padding)
        .with_decode_allow_trailing_bits(true);
    Ok((GeneralPurpose::new(alphabet, config), pads))
}

fn base64_encode<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (data, (engine, pads)) = (call.bytes(0)?, base64_engine(call)?);
    let length = base64::encoded_len(data.len(), pads).unwrap_or(usize::MAX);
    let text = call.cx.allocate(length)?;
    let encoded = engine.encode_slice(data, text);
    encoded.expect("the buffer has the encoded length");
    Ok(Value::String(text))
}

fn base64_decode<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (engine, _) = base64_engine(call)?;
    let mut text = call.buffer();
    let mut parts = call.bytes(0)?.split(u8::is_ascii_whitespace);
    parts.try_for_each(|part| text.extend(part))?;
    let text = text.finish();
    let data = call.cx.allocate(base64::decoded_len_estimate(text.len()))?;
    let length = engine.decode_slice(text, data);
    let length = length.map_err(|_| call.invalid("the string is not Base64"))?;
    Ok(Value::String(&data[..length]))
}

fn hex<'a>(call: &Call<'a>, prefix: &[u8], data: &[u8], digits: &[u8; 16]) -> Result<Value<'a>> {
    let text = call.cx.allocate(prefix.len() + 2 * data.len())?;
    text[..prefix.len()].copy_from_slice(prefix);
    for (pair, &byte) in text[prefix.len()..]
        .as_chunks_mut::<2>()
        .0
        .iter_mut()
        .zip(data)
    {
        pair[0] = digits[usize::from(byte >> 4)];
        pair[1] = digits[usize::from(byte & 0xf)];
    }
    Ok(Value::String(text))
}

fn hexstr2bin<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let digits = call.bytes(0)?.strip_prefix(call.bytes_or(1, "")?);
    let digits = digits.ok_or_else(|| call.invalid("the string does not start with the prefix"))?;
    let data = call.cx.allocate(digits.len().div_ceil(2))?;
    let append =
        |byte, &digit| Some(16 * byte + u8::try_from(char::from(digit).to_digit(16)?).ok()?);
    for (byte, pair) in data.iter_mut().rev().zip(digits.rchunks(2)) {
        let parsed = pair.iter().try_fold(0_u8, append);
        *byte = parsed.ok_or_else(|| call.invalid("the string is not hexadecimal"))?;
    }
    Ok(Value::String(data))
}

/// The hash of the last argument.
fn digest<'a, D: Digest>(call: &Call<'a>) -> Result<Value<'a>> {
    hex(call, b"", &D::digest(call.bytes(call.last())?), LOWER)
}

fn hash<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let algorithms = "'md5', 'sha', 'sha1', 'sha224', 'sha256', 'sha384' or 'sha512'";
    match call.choice(0, algorithms)? {
        "md5" => digest::<Md5>(call),
        "sha" | "sha1" => digest::<Sha1>(call),
        "sha224" => digest::<Sha224>(call),
        "sha256" => digest::<Sha256>(call),
        "sha384" => digest::<Sha384>(call),
        _ => digest::<Sha512>(call),
    }
}

/// Passes the first argument through a codec, and stops as soon as the budget is used up.
fn run_codec<'a, R: Read>(call: &Call<'a>, codec: impl FnOnce(&'a [u8]) -> R) -> Result<Value<'a>> {
    let input = call.bytes(0)?;
    call.cx.step(CODEC_STEPS + input.len() / 2)?;
    let (mut reader, mut output, mut chunk) = (codec(input), call.buffer(), [0; 4096]);
    loop {
        match reader.read(&mut chunk) {
            Ok(0) => return Ok(output.into()),
            Ok(length) => {
                call.cx.read(length)?;
                output.extend(&chunk[..length])?;
            }
            Err(_) => return Err(call.invalid("the compressed data is invalid")),
        }
    }
}
