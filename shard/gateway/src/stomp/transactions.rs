//! Transactions: SEND, ACK and NACK frames that wait for COMMIT.

use std::collections::VecDeque;

use super::Refusal;

/// Limit on open transactions per client. Exceeding it sends ERROR and disconnects.
const OPEN_MAX: usize = 16;

#[derive(Debug)]
struct Transaction {
    name: Box<str>,
    frames: VecDeque<Box<[u8]>>,
    bytes: usize,
}

/// What a committed transaction does next.
pub(super) enum Step {
    /// One of its frames; `is_confirmed` if COMMIT wants a receipt.
    Frame { raw: Box<[u8]>, is_confirmed: bool },
    /// Nothing more but the receipt of COMMIT.
    Done(Option<Box<str>>),
}

/// The transactions of one client.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    open: Vec<Transaction>,
    /// The one that is being performed, and the receipt that its COMMIT wants.
    committed: Option<Box<(Transaction, Option<Box<str>>)>>,
}

impl Transactions {
    pub(super) fn begin(&mut self, name: &str) -> Result<(), Refusal> {
        if self.find(name).is_ok() {
            return Err(Refusal::Ignored(format!(
                "Transaction {name} is open already"
            )));
        }
        if self.open.len() == OPEN_MAX {
            return Err(Refusal::Fatal(format!(
                "More than {OPEN_MAX} open transactions"
            )));
        }
        self.open.push(Transaction {
            name: name.into(),
            frames: VecDeque::new(),
            bytes: 0,
        });
        Ok(())
    }

    pub(super) fn add(&mut self, name: &str, raw: &[u8], bytes_max: usize) -> Result<(), Refusal> {
        let index = self.find(name)?;
        if self.open.iter().map(|it| it.bytes).sum::<usize>() + raw.len() > bytes_max {
            return Err(Refusal::Fatal(format!(
                "More than {bytes_max} bytes in open transactions"
            )));
        }
        self.open[index].bytes += raw.len();
        self.open[index].frames.push_back(raw.into());
        Ok(())
    }

    pub(super) fn abort(&mut self, name: &str) -> Result<(), Refusal> {
        self.open.swap_remove(self.find(name)?);
        Ok(())
    }

    /// Commits a transaction, whose frames [`Self::next_step`] then returns. They are handled before any other frame.
    pub(super) fn commit(&mut self, name: &str, receipt: Option<&str>) -> Result<(), Refusal> {
        let transaction = self.open.swap_remove(self.find(name)?);
        self.committed = Some(Box::new((transaction, receipt.map(Into::into))));
        Ok(())
    }

    pub(super) fn next_step(&mut self) -> Option<Step> {
        let (transaction, receipt) = &mut **self.committed.as_mut()?;
        let is_confirmed = receipt.is_some();
        Some(match transaction.frames.pop_front() {
            Some(raw) => Step::Frame { raw, is_confirmed },
            None => Step::Done(self.committed.take()?.1),
        })
    }

    fn find(&self, name: &str) -> Result<usize, Refusal> {
        let index = self.open.iter().position(|it| *it.name == *name);
        index.ok_or_else(|| Refusal::Ignored(format!("Transaction {name} not found")))
    }
}
