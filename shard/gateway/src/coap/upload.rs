//! Reassembly of a request body from its Block1 blocks, RFC 7959 section 2.5.

use wire_coap::{Block, Code, Message, option};
use wire_message::Instant;

use super::limits::EXCHANGE_LIFETIME;
use crate::upstream::fingerprint;

/// The one body that a peer may be sending.
#[derive(Debug, Default)]
pub(super) struct Upload(Option<Box<Transfer>>);

#[derive(Debug)]
struct Transfer {
    /// Of the method, path and query.
    fingerprint: u64,
    body: Vec<u8>,
    ends_at: Instant,
}

impl Upload {
    /// Gives `request` its whole body, or returns the code that answers it.
    pub(super) fn append(
        &mut self,
        request: &mut Message,
        size_max: usize,
        now: Instant,
    ) -> Result<(), Code> {
        let Some(value) = request.uint(option::BLOCK1) else {
            return if request.payload.len() > size_max {
                Err(Code::REQUEST_ENTITY_TOO_LARGE)
            } else {
                Ok(())
            };
        };
        let is_whole = |block: &Block| !block.more || request.payload.len() == block.size();
        let block = Block::from_value(value)
            .filter(is_whole)
            .ok_or(Code::BAD_REQUEST)?;
        let announced = request.uint(option::SIZE1).unwrap_or(0) as usize;
        if announced.max(block.offset() + request.payload.len()) > size_max {
            self.0 = None;
            return Err(Code::REQUEST_ENTITY_TOO_LARGE);
        }
        let target = request
            .values(option::URI_PATH)
            .chain(request.values(option::URI_QUERY));
        let fingerprint = fingerprint(&target.collect::<Vec<_>>().join(&request.code.0));
        let continues = |upload: &mut Box<Transfer>| {
            upload.fingerprint == fingerprint && upload.body.len() == block.offset()
        };
        let mut body = match self.0.take_if(continues) {
            Some(upload) => upload.body,
            None if block.offset() == 0 => Vec::new(),
            None => return Err(Code::REQUEST_ENTITY_INCOMPLETE),
        };
        body.append(&mut request.payload);
        if block.more {
            self.0 = Some(Box::new(Transfer {
                fingerprint,
                body,
                ends_at: now + EXCHANGE_LIFETIME,
            }));
            return Err(Code::CONTINUE);
        }
        request.payload = body;
        Ok(())
    }

    pub(super) fn size(&self) -> usize {
        self.0.as_ref().map_or(0, |transfer| transfer.body.len())
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.0.as_ref().map(|transfer| transfer.ends_at)
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.0.take_if(|transfer| transfer.ends_at <= now);
    }
}
