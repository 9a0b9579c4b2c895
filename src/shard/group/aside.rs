//! How a replica is set aside.

use crate::shard::group::hosted::Hosted;
use crate::shard::group::means::Means;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::agenda::OnAgenda;
use crate::shard::schedule::cold::Loading;
use crate::shard::schedule::upkeep;

impl Hosted {
    /// Group 0 knows no such group. From now on the replica only keeps what it has.
    pub(crate) fn set_aside<S: Seams>(&mut self, means: &mut Means<S>) {
        self.leave(means);
        self.drop_incoming(means);
        self.on_agenda = OnAgenda::default();
        self.loading = Loading::No;
        self.checkpoints.writing = None;
        self.upkeep_ns = upkeep::NEVER;
        self.kin.set_aside();
    }
}
