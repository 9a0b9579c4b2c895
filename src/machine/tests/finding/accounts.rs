//! A machine that moves and reserves money. Its version 2 charges a fee for each reservation.

use crate::finding::Bug;
use margay_machine::testing::{Drawn, Invariants, Past, Random, Workload};
use margay_machine::{
    Apply, Commit, Context, Decode, DecodeError, Encode, Machine, Never, Residual, Sink, operations,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const OPENING_BALANCE: u64 = 1_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Transfer {
    from: bool,
    to: bool,
    amount: u64,
}

/// Reserves an amount from the first account. The output is the ticket of the reservation.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reserve(u64);

/// Ends the reservation with this ticket, and refunds its amount and its fee.
#[derive(Serialize, Deserialize)]
pub(crate) struct Cancel(u64);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Accounts {
    balances: [u64; 2],
    /// The amount and the fee of each reservation, by its ticket.
    reservations: BTreeMap<u64, (u64, u64)>,
}
operations! { Accounts { command 1 Transfer; command 2 Reserve; command 3 Cancel; residual } }

fn fee(context: &Context<Accounts>) -> u64 {
    (context.version() >= 2).into()
}

impl Machine for Accounts {
    type Options = ();
    type Event = Never;
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    const VERSIONS_WITHOUT_COMMANDS: &[u32] = &[2];

    fn new((): ()) -> Self {
        Self {
            balances: [OPENING_BALANCE; 2],
            reservations: BTreeMap::new(),
        }
    }
}

impl Apply<Transfer> for Accounts {
    type Output = bool;

    fn apply(&mut self, commit: Commit<Transfer>, _: &mut Context<Self>) -> bool {
        let Transfer { from, to, amount } = commit.command;
        let (from, to, before) = (usize::from(from), usize::from(to), self.balances);
        let Some(rest) = before[from].checked_sub(amount) else {
            return false;
        };
        self.balances[from] = rest;
        if Bug::TransferToSelfAddsMoney.is_planted() {
            self.balances[to] = before[to];
        }
        self.balances[to] += if Bug::LargeAmountTruncated.is_planted() {
            amount % 256
        } else {
            amount
        };
        true
    }
}

impl Apply<Reserve> for Accounts {
    type Output = Option<u64>;

    fn apply(&mut self, commit: Commit<Reserve>, context: &mut Context<Self>) -> Option<u64> {
        let Reserve(amount) = commit.command;
        self.balances[0] = self.balances[0].checked_sub(amount + fee(context))?;
        self.reservations
            .insert(context.serial(), (amount, fee(context)));
        Some(context.serial())
    }
}

impl Apply<Cancel> for Accounts {
    type Output = ();

    fn apply(&mut self, commit: Commit<Cancel>, context: &mut Context<Self>) {
        if let Some((amount, paid)) = self.reservations.remove(&commit.command.0) {
            self.balances[0] += amount
                + if Bug::OldFeeRefunded.is_planted() {
                    fee(context)
                } else {
                    paid
                };
        }
    }
}

impl Residual for Accounts {
    type Frozen = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn restore((): (), frozen: Self) -> Self {
        frozen
    }

    fn restore_old(_: u32, (): (), bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn write_old(_: u32, frozen: &Self, sink: &mut dyn Sink) {
        frozen.encode_to(sink);
    }
}

impl Workload for Accounts {
    const STEPS: u64 = 40;

    fn draw(random: &mut Random) -> Drawn<Self> {
        let (from, to, amount) = (
            random.below(2) == 0,
            random.below(2) == 0,
            random.below(270),
        );
        match random.below(2) {
            0 => Drawn::command(&Reserve(amount)),
            _ => Drawn::command(&Transfer { from, to, amount }),
        }
    }

    fn draw_from(&self, past: &Past<'_, Self>, random: &mut Random) -> Drawn<Self> {
        let tickets = Vec::from_iter(past.outputs::<Reserve>().filter_map(|(_, ticket)| ticket));
        match !tickets.is_empty() && random.below(3) == 0 {
            true => Drawn::command(&Cancel(*random.pick(&tickets))),
            false => Self::draw(random),
        }
    }

    fn invariants(&self, rules: &mut Invariants<'_>) {
        let reserved = self.reservations.values().map(|(amount, fee)| amount + fee);
        let total: u64 = reserved.chain(self.balances).sum();
        rules.equal("no money is made or lost", total, 2 * OPENING_BALANCE);
    }
}
