//! The subcommand `loadgen tune`: tries server settings with the user's disk and load, and recommends only settings
//! whose gain it has confirmed by measurement.
//!
//! * `node_config` reads the node's configuration file.
//! * `site` checks the data directory and assigns the cores.
//! * `candidates` lists the settings to try.
//! * `search` decides which candidates win, and confirms the gain.
//! * `trials` performs the runs for the search, within the remaining time.
//! * `advice` writes the report, and `profile` the recommended settings.
//!
//! The runs use a single node, because the nodes of a larger cluster would share the one disk. The network and
//! followers are therefore not measured.

mod advice;
mod candidates;
mod node_config;
mod profile;
mod search;
mod site;
mod trials;

use crate::console::Console;
use crate::failure::Failure;
use crate::options::Tune;
use crate::reports::directory::ReportDirectory;
use crate::stop::StopFlag;
use advice::Advice;
use node_config::NodeConfig;
use profile::StartingProfile;
use search::Search;
use site::Site;
use trials::Trials;

pub(crate) fn execute(options: &Tune) -> Result<(), Failure> {
    let (tuning, console) = (&options.tuning, Console::new(options.run.output));
    let stop = StopFlag::on_signals()?.with_timeout(tuning.time);
    let server = options.run.server.as_deref();
    let config = tuning
        .config
        .as_deref()
        .map(|path| NodeConfig::read(path, server));
    let config = config.transpose()?.unwrap_or_default();
    let site = Site::inspect(options, &config)?;
    let starting_profile = StartingProfile::read(options.run.nodes.profile.as_deref(), server)?;
    let user_candidates = candidates::from_user(tuning);
    user_candidates
        .iter()
        .try_for_each(|it| site.require_accepted(it))?;
    let out = ReportDirectory::for_series(options.run.out.as_deref())?;
    let search = Search::new(tuning.goal.figure(options.run.rate), &tuning.slo);
    let run_search = || {
        let mut trials = Trials::new(&site, &out, &stop);
        let first_run = trials.run_first()?;
        let candidates = match tuning.tries.is_empty() {
            true => candidates::defaults(tuning, &site, &first_run, console)?,
            false => user_candidates,
        };
        trials.divide_time(candidates.len())?;
        let result = search.run(&candidates, &mut trials)?;
        Ok(Advice::new(options, &config, first_run, result))
    };
    run_search()
        .inspect_err(|_| out.discard(&trials::FOLDERS))?
        .publish(&starting_profile, &out, console)
}
