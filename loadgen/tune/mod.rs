//! The subcommand `loadgen tune`: tries server settings with the user's disk and load, and recommends only settings
//! whose gain it has confirmed by measurement.
//!
//! * `site` checks the data directory and assigns the cores.
//! * `candidates` lists the settings to try.
//! * `search` decides which candidates win, and confirms the gain.
//! * `trials` performs the runs for the search, within the remaining time.
//! * `advice` writes the report and the recommended settings.
//!
//! The runs use a single node, because the nodes of a larger cluster would share the one disk. The network and
//! followers are therefore not measured.

mod advice;
mod candidates;
mod search;
mod site;
mod trials;

use crate::console::Console;
use crate::failure::Failure;
use crate::options::Tune;
use crate::reports::directory::ReportDirectory;
use crate::stop::StopFlag;
use advice::Advice;
use search::Search;
use site::Site;
use trials::Trials;

pub(crate) fn execute(options: &Tune) -> Result<(), Failure> {
    let (tuning, console) = (&options.tuning, Console::new(options.run.output));
    let stop = StopFlag::on_signals()?.with_timeout(tuning.time);
    let site = Site::inspect(options)?;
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
        Ok(Advice::new(options, first_run, result))
    };
    run_search()
        .inspect_err(|_| out.discard(&trials::FOLDERS))?
        .publish(&out, console)
}
