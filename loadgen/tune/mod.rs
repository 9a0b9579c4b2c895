//! The verb `loadgen tune`: tries settings on the user's disk and load, and recommends only what it has shown.
//!
//! ```text
//!   site ──> levers ──> search ──> advice       the disk and cores; candidates; decisions; profile and page
//!                         │
//!                       trials                  runs on one node, within the time that is left
//! ```
//!
//! There is one node, because three would share the disk. So the network and followers are not measured.

mod advice;
mod levers;
mod search;
mod site;
mod trials;

use crate::console::Console;
use crate::failure::Failure;
use crate::options::Tune;
use crate::reports::directory::Directory;
use crate::stop::Stop;
use advice::Advice;
use search::Search;
use site::Site;
use trials::Trials;

pub(crate) fn execute(options: &Tune) -> Result<(), Failure> {
    let (tuning, console) = (&options.tuning, Console::new(options.run.output));
    let stop = Stop::on_signals()?.within(tuning.time);
    let site = Site::survey(options)?;
    let named = levers::named(tuning);
    named.iter().try_for_each(|it| site.demand_accepted(it))?;
    let out = Directory::for_several(options.run.out.as_deref())?;
    let search = Search::new(tuning.goal.figure(options.run.rate), &tuning.slo);
    let find = || {
        let mut trials = Trials::new(&site, &out, &stop);
        let start = trials.run_first()?;
        let candidates = match tuning.tries.is_empty() {
            true => levers::usual(tuning, &site, &start, console)?,
            false => named,
        };
        trials.divide_time(candidates.len())?;
        let found = search.run(&candidates, &mut trials)?;
        Ok(Advice::new(options, start, found))
    };
    find()
        .inspect_err(|_| out.discard(&trials::FOLDERS))?
        .give(&out, console)
}
