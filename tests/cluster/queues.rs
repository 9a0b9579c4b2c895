//! Queues from the shell, and from both clients.

use crate::harness::{Cluster, PATIENCE, Verb, eventually, margay, text};
use core::assert_matches;
use margay_client::QueueError;
use margay_client::resources::queue::{Queues, Refused};
use margay_client::sync::{Client, Queue};
use rustix::io::ioctl_fionread;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Stdio;
use std::sync::Mutex;
use std::time::Duration;

const NOW: Duration = Duration::ZERO;

/// One node with the keyspace `queues`, which has these options.
fn start(options: &[&str]) -> Cluster {
    let cluster = Cluster::blank(1);
    let node = cluster.nodes[0].address();
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &node]);
    let mut create = vec!["keyspace", "create", "queues", "--machine", "queue"];
    create.extend(options.iter().flat_map(|option| ["--options", option]));
    cluster.succeeds(&create);
    cluster
}

fn jobs(cluster: &Cluster) -> Queue {
    let client = Client::connect(&cluster.endpoints().join(",")).expect("the cluster runs");
    let queues = client.within(PATIENCE).keyspace::<Queues>("queues");
    queues.expect("it was created").queue("jobs")
}

/// The items that wait, are leased, and are dead.
fn counts(queue: &Queue) -> [u64; 3] {
    let summary = queue.summary().expect("it answers").expect("it exists");
    [summary.waiting, summary.leased, summary.dead]
}

/// Runs a verb of `margay queue`, which must end with this code. Returns all that it has printed.
fn shell(cluster: &Cluster, words: &str, code: i32) -> String {
    let words: Vec<&str> = ["queue"].into_iter().chain(words.split(' ')).collect();
    let output = cluster.operator(&words);
    assert_eq!(output.status.code(), Some(code), "{words:?}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn work(cluster: &Cluster, options: &[&str], script: &str) -> Verb {
    let words = [
        &["queue", "work", "jobs"],
        options,
        &["--", "sh", "-c", script],
    ];
    Verb::start(cluster, &words.concat())
}

#[test]
fn the_shell_pushes_takes_and_removes_items_within_the_limits_and_across_a_restart() {
    let mut cluster = start(&["item_bytes_max=4", "queue_items_max=4"]);
    let shown = cluster.succeeds(&["keyspace", "show", "queues"]);
    assert!(shown.contains("queue_items_max=4 "), "{shown}");
    shell(&cluster, "take jobs", 10);
    shell(&cluster, "take jobs --wait 0s", 10);
    assert!(shell(&cluster, "push jobs 12345", 5).contains("at most 4 bytes"));
    shell(&cluster, "push jobs 1234 a\nb c", 0);
    shell(&cluster, "push jobs late --delay 1h", 0);
    assert!(shell(&cluster, "push jobs more", 5).contains("the queue is full"));
    cluster.nodes[0].kill();
    cluster.nodes[0].start();

    let (reader, unread) = std::io::pipe().expect("there are descriptors");
    drop(reader);
    let (full, read_only) = (File::create("/dev/full"), File::open("/dev/null"));
    for output in [
        Stdio::from(unread),
        full.unwrap().into(),
        read_only.unwrap().into(),
    ] {
        let mut take = margay(&["-e", &cluster.endpoints()[0], "--timeout", "30s"]);
        take.args(["queue", "take", "jobs", "--count", "2"]);
        assert!(!take.stdout(output).output().unwrap().status.success());
        assert_eq!(counts(&jobs(&cluster)), [3, 0, 0]);
    }
    let taken = shell(&cluster, "take jobs -o json", 0);
    assert!(taken.contains(r#""tries":1,"item":"1234""#), "{taken}");
    assert!(shell(&cluster, "take jobs --count 9", 5).contains("--escaped"));
    assert_eq!(
        shell(&cluster, "take jobs --count 9 --escaped", 0),
        "a\\nb\nc\n"
    );
    shell(&cluster, "push jobs a\\n\t", 0);
    assert_eq!(shell(&cluster, "take jobs --count 9", 0), "a\\n\t\n");

    assert!(
        shell(&cluster, "list -o json", 0).contains(r#""name":"jobs","waiting":0,"delayed":1"#)
    );
    assert!(shell(&cluster, "list", 0).contains("DELAYED"));
    assert!(shell(&cluster, "purge jobs", 2).contains("1 item"));
    assert_eq!(shell(&cluster, "purge jobs --yes", 0), "removed 1 item\n");
    shell(&cluster, "push jobs soon --delay 300ms", 0);
    shell(&cluster, "push jobs late --delay 1h", 0);
    let queue = jobs(&cluster);
    eventually("the end of the delay", || match counts(&queue) {
        [1, 0, 0] => Ok(()),
        other => Err(other),
    });
    assert!(shell(&cluster, "delete jobs", 2).contains("2 items"));
    shell(&cluster, "delete jobs --yes", 0);
    shell(&cluster, "list jobs", 10);
    shell(&cluster, "retry jobs", 10);
}

#[test]
fn items_that_the_reader_of_a_pipe_has_not_read_stay_in_the_queue() {
    let cluster = start(&["tries_max=1"]);
    let queue = jobs(&cluster);
    shell(&cluster, "push jobs a b c d", 0);
    let take = |lease| {
        let mut take = margay(&["-e", &cluster.endpoints()[0], "--timeout", "30s"]);
        take.args(["queue", "take", "jobs", "--count", "4", "--lease", lease]);
        take.stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    };
    // Like `head -1`, the reader reads a whole buffer. It closes the pipe when the next item is there.
    let mut closed = take("1m");
    let (mut pipe, mut buffer) = (closed.stdout.take().unwrap(), [0; 64]);
    let bytes = pipe.read(&mut buffer).unwrap();
    assert_eq!(&buffer[..bytes], b"a\n");
    eventually("the second item", || match ioctl_fionread(&pipe) {
        Ok(2) => Ok(()),
        other => Err(other),
    });
    drop(pipe);
    assert!(!closed.wait().unwrap().success());
    assert_eq!(counts(&queue), [3, 0, 0]);

    assert_eq!(take("3s").wait().unwrap().code(), Some(6));
    assert_eq!(shell(&cluster, "take jobs --count 9", 0), "b\nc\nd\n");
}

#[test]
fn an_item_that_the_reader_of_a_socket_has_not_read_stays_in_the_queue() {
    let cluster = start(&["tries_max=1"]);
    shell(&cluster, "push jobs a b", 0);
    let (mut reader, output) = UnixStream::pair().unwrap();
    let mut take = margay(&["-e", &cluster.endpoints()[0], "--timeout", "30s"]);
    take.args(["queue", "take", "jobs", "--count", "2"]);
    let mut take = take.stdout(OwnedFd::from(output)).spawn().unwrap();
    reader.read_exact(&mut [0; 2]).unwrap();
    eventually("the second item", || match ioctl_fionread(&reader) {
        Ok(2) => Ok(()),
        other => Err(other),
    });
    drop(reader);
    assert!(!take.wait().unwrap().success());
    assert_eq!(shell(&cluster, "take jobs --count 9", 0), "b\n");
}

/// The signal ends the script's work, and its trap makes it exit with 0.
#[test]
fn the_item_of_a_job_that_its_worker_has_interrupted_returns() {
    let cluster = start(&["tries_max=1"]);
    shell(&cluster, "push jobs a", 0);
    let script = "trap : TERM; (echo ready; exec sleep 60); true";
    let mut worker = work(&cluster, &[], script);
    worker.says("ready");
    worker.signal(Signal::TERM);
    worker.demand_exit(0);
    assert_eq!(counts(&jobs(&cluster)), [1, 0, 0]);
}

#[test]
fn a_worker_acknowledges_what_succeeds_and_gives_back_the_rest() {
    let cluster = start(&["tries_max=2"]);
    let queue = jobs(&cluster);
    let script = r#"item=$(cat); echo "$item try $MARGAY_TRIES"; [ $item = good ]"#;
    let mut worker = work(&cluster, &["--count", "3", "--retry-delay", "1ms"], script);
    shell(&cluster, "push jobs bad good", 0);
    worker.demand_exit(0);
    worker.says("bad try 2");
    assert_eq!(counts(&queue), [0, 0, 1]);
    assert_eq!(shell(&cluster, "retry jobs", 0), "returned 1 item\n");

    for (command, code) in [("no-such-command", 127), (text(cluster.directory()), 126)] {
        let mut failed = Verb::start(&cluster, &["queue", "work", "jobs", "--", command]);
        failed.demand_exit(code);
        failed.says("M171");
    }
    let slow = "echo try $MARGAY_TRIES; exec sleep 300";
    let mut stopped = work(&cluster, &[], slow);
    assert_eq!(
        stopped.says("try "),
        "1",
        "a command that has not started is no try"
    );
    stopped.signal(Signal::TERM);
    stopped.demand_exit(0);

    let mut robbed = work(&cluster, &["--lease", "3s", "--count", "1"], slow);
    assert_eq!(robbed.says("try "), "1", "nor is one that was told to stop");
    assert_eq!(queue.delete(), Ok(Some(1)));
    robbed.demand_exit(0);
    shell(&cluster, "push jobs a b --delay 0s", 0);
    work(&cluster, &["--wait", "0s"], "true").demand_exit(0);
    assert_eq!(counts(&queue), [0, 0, 0]);
}

#[test]
fn an_item_is_done_only_when_the_children_of_its_command_have_ended() {
    let cluster = start(&["tries_max=1"]);
    let queue = jobs(&cluster);
    shell(&cluster, "push jobs a", 0);
    let mut stopped = work(&cluster, &[], "setsid sleep 300 &");
    stopped.says("waiting for process");
    assert_eq!(counts(&queue), [0, 1, 0]);
    stopped.signal(Signal::TERM);
    stopped.demand_exit(0);
    assert_eq!(counts(&queue), [1, 0, 0], "the child's work was cut short");

    let mut worker = work(&cluster, &["--count", "1"], "(sleep 0.3; echo done) &");
    worker.demand_exit(0);
    assert!(worker.printed().contains("done"));
    shell(&cluster, "push jobs b", 0);
    let options = ["--count", "1", "--allow-daemons"];
    let mut starter = work(&cluster, &options, "sleep 300 & echo daemon $!");
    starter.demand_exit(0);
    let daemon = Pid::from_raw(starter.says("daemon ").parse().unwrap());
    kill_process(daemon.unwrap(), Signal::KILL).expect("it still runs");
    assert_eq!(counts(&queue), [0, 0, 0]);
}

#[test]
fn a_worker_that_is_cut_off_kills_its_command_with_the_end_of_its_lease_or_session() {
    let mut cluster = start(&[]);
    shell(&cluster, "push jobs a b c", 0);
    let options = |lease| ["--lease", lease, "--count", "1", "--retry-delay", "0s"];
    let mut outlasting = work(&cluster, &options("3s"), "sleep 4");
    let script = "echo process $$; exec sleep 300";
    let workers = ["3s", "1h"].map(|lease| work(&cluster, &options(lease), script));
    let processes = workers.each_ref().map(|it| it.says("process "));
    outlasting.demand_exit(0);
    cluster.nodes[0].kill();
    for (worker, process) in workers.iter().zip(processes) {
        worker.says("was killed, because the cluster has not confirmed");
        assert!(!Path::new("/proc").join(process).exists());
    }
    cluster.nodes[0].start();
    for mut worker in workers {
        worker.demand_exit(0);
    }
    assert_eq!(counts(&jobs(&cluster)), [2, 0, 0]);
}

#[test]
fn the_shell_takes_more_items_than_fit_into_a_batch() {
    let cluster = start(&["tries_max=1"]);
    let queue = jobs(&cluster);
    let large = (0..12).map(|number| format!("{number:x}").repeat(100_000));
    let items: Vec<String> = large.chain((0..1_100).map(|it| it.to_string())).collect();
    for some in items[..12].chunks(6).chain(items[12..].chunks(1_000)) {
        queue
            .push_all(some.iter().map(String::as_bytes), NOW)
            .unwrap();
    }
    let printed = shell(&cluster, "take jobs --count 9999", 0);
    assert!(printed.lines().eq(items.iter().map(String::as_str)));
    assert_eq!(counts(&queue), [0, 0, 0]);
}

#[test]
fn a_taker_is_woken_gets_large_items_whole_and_cannot_acknowledge_with_an_old_fence() {
    let cluster = start(&[]);
    let (queue, large) = (jobs(&cluster), vec![7; (256 << 10) + 1]);
    let too_large = queue.push(&large);
    assert_matches!(
        too_large,
        Err(QueueError::Refused(Refused::ItemTooLarge { .. }))
    );
    let mut taker = queue.taker();
    assert_eq!(taker.take(1, PATIENCE, Duration::from_millis(20)), Ok(None));
    let id = queue.push_all([&large[1..]], Duration::from_millis(200));
    let old = taker.take(9, PATIENCE, Duration::MAX).unwrap().unwrap();
    assert_eq!(Ok(old.items[0].id), id);
    assert!(old.items[0].bytes == large[1..]);
    assert_eq!(queue.extend(old.fence, NOW), Ok(true));
    let new = taker.take(9, PATIENCE, PATIENCE).unwrap().unwrap();
    let ended = QueueError::LeaseEnded(old.receipts().collect());
    assert_eq!(queue.acknowledge(old.receipts()), Err(ended));
    assert_eq!((new.items[0].tries, counts(&queue)), (2, [0, 1, 0]));
    drop(taker);
    eventually("the return of the item", || match counts(&queue) {
        [1, 0, 0] => Ok(()),
        other => Err(other),
    });
}

#[test]
fn tasks_on_tokio_get_each_item_once_from_the_queues_of_several_groups() {
    let cluster = start(&[]);
    let spread = ["--machine", "queue", "--groups", "3", "--spread"];
    cluster.succeeds(&[&["keyspace", "create", "many"], &spread[..]].concat());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let client = margay_client::Client::connect(&cluster.endpoints().join(",")).await;
        let client = client.unwrap().within(PATIENCE);
        let queues = client.keyspace::<Queues>("many").await.unwrap();
        let names = ["a", "b", "c", "d"];
        let tasks = names.map(|name| {
            let queue = queues.queue(name);
            tokio::spawn(async move {
                let (mut taker, mut got) = (queue.taker(), Vec::new());
                while got.len() < 20 {
                    let taken = taker.take(3, PATIENCE, PATIENCE).await.unwrap().unwrap();
                    queue.acknowledge(taken.receipts()).await.unwrap();
                    got.extend(taken.items.iter().map(|it| it.bytes[0]));
                }
                taker.close().await.unwrap();
                got
            })
        });
        for (number, name) in (0..20).flat_map(|number| names.map(|name| (number, name))) {
            queues.queue(name).push(&[number]).await.unwrap();
        }
        for task in tasks {
            assert!(task.await.unwrap().into_iter().eq(0..20));
        }
        let all = queues.list().await.unwrap();
        assert!(
            all.iter()
                .map(|it| (&*it.name, it.bytes))
                .eq(names.map(|name| (name, 0)))
        );
    });
}

/// Workers die of a bad job, are killed and are stopped. Halfway, the keyspace is replaced by its backup.
#[test]
fn of_many_jobs_exactly_the_poisoned_ones_die() {
    const JOBS: u32 = 10_000;
    let (cluster, done) = (start(&["tries_max=2"]), Mutex::new(BTreeMap::new()));
    let all: Vec<[u8; 4]> = (0..JOBS).map(u32::to_le_bytes).collect();
    let queue = jobs(&cluster);
    all.chunks(1_000)
        .for_each(|some| _ = queue.push_all(some.iter().map(|it| &it[..]), NOW).unwrap());
    let job_of = |bytes: &[u8]| u32::from_le_bytes(bytes.try_into().unwrap());
    let work = |queue: &Queue, takes_max: usize| {
        let mut taker = queue.taker();
        for take in 0..takes_max {
            let Some(taken) = taker.take(16, PATIENCE, NOW).unwrap() else {
                if counts(queue)[..2] == [0, 0] {
                    return;
                }
                continue;
            };
            let is_killed = take % 50 == 7 && taken.items.len() > 1;
            if is_killed || taken.items.iter().any(|it| job_of(&it.bytes) % 100 == 0) {
                taker = queue.taker();
            } else if take % 50 == 9 {
                queue.put_back(taken.receipts()).unwrap();
            } else {
                let keyed = queue.keys(&taken).unwrap().into_iter().zip(&taken.items);
                done.lock()
                    .unwrap()
                    .extend(keyed.map(|(key, item)| (key, job_of(&item.bytes))));
                queue.acknowledge(taken.receipts()).unwrap();
            }
        }
    };
    let in_parallel = |queue: &Queue, takes_max| {
        std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(|| work(queue, takes_max))))
    };
    in_parallel(&queue, 200);
    let backup = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    queue.push(&JOBS.wrapping_add(1).to_le_bytes()).unwrap();
    cluster.succeeds(&["keyspace", "delete", "queues", "--yes"]);
    cluster.succeeds(&["restore", "--from", text(&backup), "--keyspace", "queues"]);
    let queue = jobs(&cluster);
    queue.push(&JOBS.wrapping_add(2).to_le_bytes()).unwrap();
    in_parallel(&queue, usize::MAX);

    let dead = queue.dead(u32::MAX).unwrap().unwrap();
    let dead: BTreeSet<u32> = dead.iter().map(|it| job_of(&it.bytes)).collect();
    assert!(dead.into_iter().eq((0..JOBS).step_by(100)));
    let done = done.into_inner().unwrap();
    assert!(
        done.values()
            .copied()
            .eq((0..JOBS).filter(|it| it % 100 > 0).chain([JOBS + 2]))
    );
    assert!(done.keys().next().unwrap().era < done.keys().last().unwrap().era);
    assert_eq!(shell(&cluster, "dead jobs --count 3", 0).lines().count(), 4);
}

#[test]
fn workers_run_in_parallel_and_stop_as_they_are_told() {
    let cluster = start(&["tries_max=1"]);
    let (queue, folder) = (jobs(&cluster), text(cluster.directory()));
    shell(&cluster, "push jobs a b c", 0);
    // Each command waits until all three run.
    let meet = format!(
        "cd {folder}; touch key-$MARGAY_ITEM_KEY; until [ $(ls key-0-* | wc -l) = 3 ]; do sleep 0.1; done"
    );
    work(&cluster, &["--parallel", "3", "--count", "3"], &meet).demand_exit(0);
    assert_eq!(counts(&queue), [0, 0, 0]);

    let signalled = format!(
        "trap 'touch {folder}/told' TERM; \
         (echo ready; until [ -e {folder}/told ]; do sleep 0.1; done; echo child done) & wait; wait"
    );
    let finishing = format!(
        "echo ready; until [ -e {folder}/go ]; do sleep 0.1; done; sleep 1; echo child done"
    );
    for (how, script) in [("signal-command", signalled), ("finish", finishing)] {
        shell(&cluster, "push jobs a", 0);
        let mut worker = work(&cluster, &["--on-stop", how], &script);
        worker.says("ready");
        worker.signal(Signal::TERM);
        File::create(cluster.directory().join("go")).unwrap();
        worker.demand_exit(0);
        worker.says("child done");
        assert_eq!(counts(&queue), [0, 0, 0]);
    }
}

/// The bad job ends all workers, as the kernel does when memory is gone.
#[test]
fn a_job_that_kills_parallel_workers_runs_alone_from_its_third_try_on() {
    let cluster = start(&["tries_max=3"]);
    let (queue, folder) = (jobs(&cluster), text(cluster.directory()));
    shell(&cluster, "push jobs a bad b", 0);
    let script = format!(
        "cd {folder}; job=$(cat); \
         if [ $job = bad ]; then touch strikes; sleep 600; fi; \
         if [ $MARGAY_TRIES -lt 3 ]; then sleep 600; fi; sleep 0.3; [ ! -e strikes ] || sleep 600"
    );
    let strikes = cluster.directory().join("strikes");
    for round in 0..3 {
        let crew = work(&cluster, &["--parallel", "3", "--lease", "2s"], &script);
        eventually("the bad job runs", || {
            let is_ready = strikes.exists() && (round > 1 || counts(&queue)[1] == 3);
            is_ready.ok_or(counts(&queue))
        });
        crew.signal(Signal::KILL);
        drop(crew);
        eventually("its leases end", || {
            (counts(&queue)[1] == 0).ok_or(counts(&queue))
        });
        std::fs::remove_file(&strikes).unwrap();
    }
    work(&cluster, &["--parallel", "3", "--wait", "1s"], &script).demand_exit(0);
    assert_eq!(counts(&queue), [0, 0, 1]);
    assert_eq!(queue.dead(9).unwrap().unwrap()[0].bytes, b"bad");
}

#[test]
fn the_item_of_a_dead_worker_does_not_wait_for_a_long_job() {
    let cluster = start(&["tries_max=3"]);
    let queue = jobs(&cluster);
    shell(&cluster, "push jobs twice also once long", 0);
    let take = || {
        let mut taker = queue.taker();
        taker
            .take(1, Duration::from_secs(600), crate::harness::PATIENCE)
            .unwrap()
            .unwrap();
        taker
    };
    let [twice, also, once, long] = [(); 4].map(|()| take());
    drop((twice, also));
    let twice = [take(), take()];
    drop(long);
    let crew = work(
        &cluster,
        &["--parallel", "2"],
        "job=$(cat); echo ran $job; [ $job != long ] || sleep 600",
    );
    crew.says("ran long");
    drop(once);
    crew.says("ran once");
    assert!(!crew.printed().contains("alone"));
    drop(twice);
    crew.says("it runs beside the others");
    crew.says("ran twice");
    crew.says("ran also");
}

#[test]
fn lines_are_pushed_in_batches_and_a_failure_says_how_far() {
    let cluster = start(&["queue_items_max=4000"]);
    let file = cluster.directory().join("lines");
    std::fs::write(&file, format!("a\r\n\n{}last", "x\n".repeat(2_497))).unwrap();
    let push = format!("push jobs --lines --file {}", text(&file));
    assert!(shell(&cluster, &push, 0).contains("pushed 2500 items"));
    assert!(shell(&cluster, &push, 5).contains("lines 1 to 1024 were pushed"));
    assert_eq!(counts(&jobs(&cluster)), [3_524, 0, 0]);
    assert_eq!(shell(&cluster, "take jobs --count 3", 0), "a\n\nx\n");
}

#[test]
fn a_job_that_outlasts_its_time_is_killed_and_its_try_counts() {
    let cluster = start(&["tries_max=1"]);
    shell(&cluster, "push jobs a", 0);
    let mut worker = work(
        &cluster,
        &["--job-timeout", "200ms", "--count", "1"],
        "sleep 600",
    );
    worker.demand_exit(0);
    worker.says("--job-timeout is over");
    assert_eq!(counts(&jobs(&cluster)), [0, 0, 1]);
}
