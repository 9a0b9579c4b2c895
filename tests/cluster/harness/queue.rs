//! One queue with numbered items, and one session that uses it.

use super::cluster::Cluster;
use super::waiting::PATIENCE;
use margay_client::Options;
use margay_client::blocking::Client;
use margay_client::typed::Session;
use margay_resources::queue::{Acknowledge, Push, Queues, Take};
use std::ops::Range;
use std::time::Duration;

const KEYSPACE: &str = "queues";

/// So many items make a push of almost a mebibyte.
const BATCH: u64 = 16;

/// A queue in the keyspace `queues`.
pub(crate) struct Queue {
    client: Client,
    session: Session<Queues>,
    name: &'static str,
}

impl Queue {
    /// Creates the keyspace, on a cluster that is formed.
    pub(crate) fn create_keyspace(cluster: &Cluster) {
        cluster.succeeds(&["keyspace", "create", KEYSPACE, "--machine", "queue"]);
        cluster.succeeds(&["health", "--wait"]);
    }

    pub(crate) fn open(cluster: &Cluster, name: &'static str) -> Self {
        let options = Options {
            session_timeout_ms: 300_000,
            ..Options::default()
        };
        let client = Client::connect(&cluster.endpoints(), options, PATIENCE);
        let mut client = client.expect("the cluster answers");
        let session = Session::open(&mut client, KEYSPACE).expect("a session opens");
        Self {
            client,
            session,
            name,
        }
    }

    /// The bytes of an item: 63 KiB, of which any sixteen tell its number.
    pub(crate) fn item(number: u64) -> Vec<u8> {
        format!("<item {number:09}>").repeat(63 * 64).into_bytes()
    }

    pub(crate) fn push(&mut self, numbers: Range<u64>) {
        let numbers: Vec<u64> = numbers.collect();
        for batch in numbers.chunks(usize::try_from(BATCH).expect("it is small")) {
            assert!(self.try_push(batch.iter().copied(), PATIENCE), "{batch:?}");
        }
    }

    /// Returns whether the push was answered in time. If not, it may still be applied.
    pub(crate) fn try_push(&mut self, numbers: impl Iterator<Item = u64>, time: Duration) -> bool {
        let items: Vec<Vec<u8>> = numbers.map(Self::item).collect();
        let push = Push::new(self.name, items.iter().map(Vec::as_slice));
        let call = self.session.submit(&mut self.client, &push);
        let pushed = call.expect("it has room").wait(time).into_result();
        pushed.is_ok_and(|it| it.is_ok())
    }

    /// Takes and acknowledges all items, which must be whole and in order. Returns their numbers.
    pub(crate) fn drain(&mut self, first: u64) -> Range<u64> {
        let mut next = first;
        loop {
            let (session, client) = (&self.session, &mut self.client);
            let take = Take::new(self.name, 1, 5 * PATIENCE);
            let mut submit = |_| session.submit(client, &take).expect("it has room");
            let calls: Vec<_> = (0..BATCH).map(&mut submit).collect();
            let mut receipts = Vec::new();
            for mut call in calls {
                let taken = call
                    .wait(PATIENCE)
                    .into_result()
                    .expect("a take is answered");
                let taken = taken.expect("it is within the limits");
                for item in &taken.items {
                    assert!(item.bytes == Self::item(next), "item {next} is another");
                    next += 1;
                }
                receipts.extend(taken.receipts());
            }
            if receipts.is_empty() {
                return first..next;
            }
            let all = Ok(vec![true; receipts.len()]);
            let acknowledged = session.call(client, &Acknowledge::new(receipts));
            assert_eq!(acknowledged.expect("it is answered"), all);
        }
    }
}
