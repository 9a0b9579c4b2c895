//! Too much at once: full mailboxes, cores that hang, and crowds that connect or speak in the same moment.
//!
//! A core hangs here while a visit of a test waits for a word.

use super::*;
use margay_wire::frame::HEADER_BYTES;
use std::net::Shutdown;

const SECOND: ShardId = ShardId::new(1);

fn two_shards() -> ExecutorConfig {
    ExecutorConfig {
        shards: vec![ShardPlacement::Anywhere; 2],
        ..config()
    }
}

/// Lets a shard hang until the sender is used or dropped.
fn hang(server: &Server, shard: ShardId) -> Sender<()> {
    let (go_on, awaited) = channel();
    let (tell, begun) = channel();
    let visit = move |_: &mut Echo| {
        tell.send(()).unwrap();
        let _ = awaited.recv();
    };
    assert!(server.executor().shards().visit(shard, Box::new(visit)));
    begun.recv_timeout(PATIENCE).unwrap();
    go_on
}

/// Fills the mailbox of a shard that hangs.
fn fill(shards: &Shards<Echo>, shard: ShardId) {
    while shards.visit(shard, Box::new(|_| {})) {}
}

/// Turns that the first core does until `until` is over.
fn turns_during(server: &Server, until: impl FnOnce()) -> u64 {
    let counters = server.executor().shards().counters_of(ShardId::FIRST);
    let before = counters.turns();
    until();
    counters.turns() - before
}

/// Waits for so many ticks of the first core.
fn pass(server: &Server, count: usize) {
    let (tick, ticks) = channel();
    server.visit(|core| core.ticks = Some(tick));
    for _ in 0..count {
        ticks.recv_timeout(PATIENCE).unwrap();
    }
}

/// A core that hangs makes no room in its mailbox, and whoever asks it to stop must not wait for that.
#[test]
fn a_stop_needs_no_room_in_a_full_mailbox() {
    let mut server = Server::start(1, two_shards());
    let shards = server.executor().shards();
    server.visit(move |_| {
        fill(&shards, ShardId::FIRST);
        shards.stop();
    });
    let executor = server.executor.take().unwrap();
    let (tell, told) = channel();
    std::thread::spawn(move || tell.send(executor.wait().unwrap()));
    let exit = told.recv_timeout(PATIENCE).expect("both shards stop");
    assert_eq!(exit.failure, None);
}

/// Letters that never end must not keep the clients of a core waiting.
#[test]
fn letters_without_end_leave_time_for_clients() {
    fn write_again(shards: Shards<Echo>, is_over: Arc<Mutex<bool>>) {
        if !*is_over.lock().unwrap() {
            let next = shards.clone();
            let again = move |_: &mut Echo| write_again(next, is_over);
            assert!(shards.visit(ShardId::FIRST, Box::new(again)));
        }
    }
    let server = Server::start(1, config());
    let mut client = Client::connect(server.address());
    let is_over = Arc::new(Mutex::new(false));
    write_again(server.executor().shards(), Arc::clone(&is_over));
    client.send(FrameKind::Command, 1, b"me, too");
    assert_eq!(client.answers(1), [(1, 7)]);
    *is_over.lock().unwrap() = true;
}

/// What waits for a core that hangs is tried again at ticks, and not all the time.
#[test]
fn a_core_sleeps_while_the_mailbox_of_another_is_full() {
    let server = Server::start(1, two_shards());
    let go_on = hang(&server, SECOND);
    fill(&server.executor().shards(), SECOND);
    server.visit(|core| {
        let message = SiblingMessage::READY;
        core.outbox.send_sibling(SECOND, message);
    });
    let turns = turns_during(&server, || pass(&server, 20));
    assert!(turns < 200, "{turns} turns in 20 ticks");
    drop(go_on);
}

#[test]
fn a_connection_for_a_core_whose_mailbox_is_full_waits_for_it() {
    let server = Server::start(1, two_shards());
    let go_on = hang(&server, SECOND);
    fill(&server.executor().shards(), SECOND);
    let mut client = Client::stranger(server.address());
    let hello = Hello {
        to_shard: SECOND,
        ..Hello::of_client(HelloKind::Client, CLUSTER)
    };
    client.socket.write_all(&hello.encode()).unwrap();
    // Whoever comes later is served first: by then the other one was to be handed over.
    let mut later = Client::connect(server.address());
    later.send(FrameKind::Command, 1, b"");
    later.answers(1);
    drop(go_on);
    let mut answer = [0; HELLO_BYTES];
    client.socket.read_exact(&mut answer).unwrap();
    assert_eq!(Hello::decode(&answer).unwrap().refusal, None);
}

#[test]
fn a_core_that_hangs_is_handed_no_more_sockets_than_it_has_descriptors_for() {
    use crate::runtime::limits::HANDED_SOCKETS_MAX;
    const CLIENTS_MAX: usize = 8;
    let server = Server::start(
        1,
        ExecutorConfig {
            clients_max: CLIENTS_MAX,
            ..two_shards()
        },
    );
    let _go_on = hang(&server, SECOND);
    let hello = Hello {
        to_shard: SECOND,
        ..Hello::of_client(HelloKind::Client, CLUSTER)
    };
    let knock = || {
        let mut client = Client::stranger(server.address());
        client.socket.write_all(&hello.encode()).unwrap();
        client
    };
    // Its share, and those that may wait at the first core.
    let held = CLIENTS_MAX + PEERS_RESERVED * 3 / 4 + HANDED_SOCKETS_MAX;
    for _ in 0..held {
        // A client that has left still takes a descriptor here.
        let _client = knock();
        Client::stranger(server.address()).greet(&Hello::of_client(HelloKind::Admin, CLUSTER));
    }
    assert_eq!(knock().end(), b"");
}

/// New connections stay on the first core until their hello has arrived, so in a rush it needs most of the sockets.
#[test]
fn the_first_core_can_use_the_sockets_that_the_others_leave_unused() {
    let config = ExecutorConfig {
        clients_max: 1,
        handshake_timeout: 10 * PATIENCE,
        ..two_shards()
    };
    let server = Server::start(1, config);
    let _go_on = hang(&server, SECOND);
    let stranger = || Client::stranger(server.address());
    let mut silent: Vec<Client> = (0..2 * PEERS_RESERVED).map(|_| stranger()).collect();
    let operator = Hello::of_client(HelloKind::Admin, CLUSTER);
    assert_eq!(stranger().greet(&operator).refusal, None);
    assert_eq!(
        silent[0].greet(&operator).refusal,
        None,
        "it was not evicted"
    );
}

#[test]
fn connections_for_a_hung_core_do_not_use_up_the_sockets_of_the_node() {
    let config = ExecutorConfig {
        clients_max: 1,
        reserved_sockets_max: 64,
        ..two_shards()
    };
    let server = Server::start(1, config);
    let _go_on = hang(&server, SECOND);
    let hello = Hello {
        to_shard: SECOND,
        ..Hello::of_client(HelloKind::Client, CLUSTER)
    };
    let mut waiting = Vec::new();
    for _ in 0..200 {
        waiting.push(Client::stranger(server.address()));
        waiting
            .last_mut()
            .unwrap()
            .socket
            .write_all(&hello.encode())
            .unwrap();
        let operator = Hello::of_client(HelloKind::Admin, CLUSTER);
        assert_eq!(
            Client::stranger(server.address()).greet(&operator).refusal,
            None
        );
    }
}

#[test]
fn another_core_accepts_while_the_first_hangs() {
    let server = Server::start(1, two_shards());
    pass(&server, 1);
    let go_on = hang(&server, ShardId::FIRST);
    let mut operator = Client::stranger(server.address());
    let hello = Hello {
        to_shard: ShardId::FIRST,
        ..Hello::of_client(HelloKind::Admin, CLUSTER)
    };
    operator.socket.write_all(&hello.encode()).unwrap();
    // More than the accepts that the first core has under way.
    for to_shard in [SECOND, ShardId::ANY].repeat(crate::runtime::limits::PENDING_ACCEPTS_MAX) {
        let mut client = Client::stranger(server.address());
        let answer = client.greet(&Hello {
            to_shard,
            ..Hello::of_client(HelloKind::Client, CLUSTER)
        });
        assert_eq!((answer.from_shard, answer.refusal), (SECOND, None));
        client.send(FrameKind::Command, 1, b"");
        client.answers(1);
    }
    drop(go_on);
    let mut answer = [0; HELLO_BYTES];
    operator.socket.read_exact(&mut answer).unwrap();
    assert_eq!(Hello::decode(&answer).unwrap().from_shard, ShardId::FIRST);
    // A core that has helped keeps no connection from the first one.
    let _go_on = hang(&server, SECOND);
    Client::connect(server.address());
}

#[test]
fn the_disks_of_all_cores_have_one_budget() {
    use margay_engine::storage::{Disk, IoClass};
    let (tell, told) = channel();
    let executor = Executor::<Echo>::start(two_shards(), None, move |seams| {
        // The first core books the allowance for minutes.
        let background = seams.disk.background();
        background.charge(IoClass::Maintenance, 1 << 34);
        tell.send(background.delay(IoClass::Maintenance).is_some())
            .unwrap();
        std::future::ready(Err(RuntimeError::PortInUse {
            address: seams.address,
        }))
    });
    assert!(executor.unwrap().wait().is_err());
    assert_eq!(told.try_iter().filter(|waits| *waits).count(), 1);
}

/// After a restart all clients come at once.
#[test]
fn a_crowd_that_connects_at_once_is_let_in_within_a_few_turns() {
    const CROWD: usize = 400;
    let server = Server::start(1, config());
    let go_on = hang(&server, ShardId::FIRST);
    let hello = Hello::of_client(HelloKind::Client, CLUSTER).encode();
    let mut crowd: Vec<Client> = (0..CROWD)
        .map(|_| Client::stranger(server.address()))
        .collect();
    for client in &mut crowd {
        client.socket.write_all(&hello).unwrap();
    }
    let turns = turns_during(&server, || {
        drop(go_on);
        for client in &mut crowd {
            client.socket.read_exact(&mut [0; HELLO_BYTES]).unwrap();
        }
    });
    assert!(turns < 200, "{turns} turns for {CROWD} connections");
}

/// More have something to say than there are buffers: each is asked again in its turn, and not all of them each time.
#[test]
fn a_crowd_that_speaks_at_once_costs_in_proportion() {
    const CROWD: usize = 400;
    let server = Server::start(1, with_receive_buffers(4, 4096));
    let mut crowd: Vec<Client> = (0..CROWD)
        .map(|_| Client::connect(server.address()))
        .collect();
    let go_on = hang(&server, ShardId::FIRST);
    for client in &mut crowd {
        client.send(FrameKind::Command, 1, b"all at once");
    }
    let counters = server.executor().shards().counters_of(ShardId::FIRST);
    let before = counters.receives();
    drop(go_on);
    for client in &mut crowd {
        assert_eq!(client.answers(1), [(1, 11)]);
    }
    let receives = counters.receives() - before;
    assert!(
        receives < 3 * CROWD as u64,
        "{receives} receives were armed"
    );
}

#[test]
fn a_client_that_has_said_all_still_gets_its_answers() {
    let server = Server::start(1, config());
    let mut client = Client::connect(server.address());
    // More than the kernel takes from the server before the client reads.
    let body = vec![0; (1 << 20) - HEADER_BYTES];
    for request in 0..7 {
        client.send(FrameKind::Command, request, &body);
    }
    client.socket.shutdown(Shutdown::Write).unwrap();
    assert_eq!(server.event(), Event::ClientClosed);
    let answers = client.answers(7);
    assert_eq!(answers.last(), Some(&(6, body.len())));
    assert_eq!(client.end(), b"");
}

/// What machines have not applied yet, the next life applies: nobody who stops a node waits for it.
#[test]
fn a_stop_does_not_wait_for_work_that_nobody_will_see() {
    let mut server = Server::start(1, config());
    server.visit(|core| core.has_more = true);
    let executor = server.executor.take().unwrap();
    executor.shards().stop();
    let (tell, told) = channel();
    std::thread::spawn(move || tell.send(executor.wait().unwrap()));
    let exit = told.recv_timeout(PATIENCE).expect("it stops");
    assert_eq!(exit.failure, None);
}

/// Much came while the core hung, and each frame takes time. Ticks and heartbeats must not wait for all of it.
#[test]
fn a_turn_ends_in_time_for_the_next_heartbeat() {
    const FRAMES: u64 = 40;
    let server = Server::start(1, config());
    server.visit(|core| core.frame_takes = Duration::from_millis(5));
    let mut client = Client::connect(server.address());
    let go_on = hang(&server, ShardId::FIRST);
    for number in 1..=FRAMES {
        client.send(FrameKind::Command, number, &[7; 16 << 10]);
    }
    drop(go_on);
    client.answers(usize::try_from(FRAMES).unwrap());
    let (tell, most) = channel();
    server.visit(move |core| tell.send(core.most_frames).unwrap());
    let most = most.recv_timeout(PATIENCE).unwrap();
    assert!(most <= 6, "{most} frames in a turn");
}

/// The same when its last word comes with its question: a shard answers when the turn ends.
#[test]
fn a_client_that_asks_and_has_said_all_gets_its_answer() {
    let server = Server::start(1, config());
    let mut client = Client::connect(server.address());
    let go_on = hang(&server, ShardId::FIRST);
    client.send(FrameKind::Query, 1, b"how many?");
    client.socket.shutdown(Shutdown::Write).unwrap();
    drop(go_on);
    assert_eq!(client.answers(1), [(1, 9)]);
}

/// A frame of so many bytes, without its last one.
fn unfinished(bytes: usize) -> Vec<u8> {
    let mut frame = frame(FrameKind::Command, 1, &vec![0; bytes - HEADER_BYTES]);
    frame.pop();
    frame
}

#[test]
fn a_frame_that_stands_still_ends_its_connection_and_a_slow_one_does_not() {
    let config = ExecutorConfig {
        // It is also the time between two looks at an unfinished frame.
        handshake_timeout: Duration::from_secs(1),
        frame_pause_max: Duration::from_secs(1),
        ..config()
    };
    let server = Server::start(1, config);
    let mut slow = Client::connect(server.address());
    let mut still = Client::connect(server.address());
    let frame = unfinished(15_000);
    still.socket.write_all(&frame).unwrap();
    for piece in frame.chunks(50) {
        slow.socket.write_all(piece).unwrap();
        pass(&server, 1);
    }
    assert_eq!(still.end(), b"");
    slow.socket.write_all(&[0]).unwrap();
    assert_eq!(slow.answers(1), [(1, 15_000 - HEADER_BYTES)]);
}

#[test]
fn when_unfinished_frames_take_too_much_whoever_held_most_for_longest_goes() {
    let config = ExecutorConfig {
        partial_frames_bytes_max: 1 << 20,
        ..config()
    };
    let server = Server::start(1, config);
    let mut clients = [600_000, 300_000, 300_000].map(|bytes| {
        let mut client = Client::connect(server.address());
        client.socket.write_all(&unfinished(bytes)).unwrap();
        pass(&server, 5);
        client
    });
    assert_eq!(clients[0].end(), b"");
    for client in &mut clients[1..] {
        client.socket.write_all(&[0]).unwrap();
        assert_eq!(client.answers(1), [(1, 300_000 - HEADER_BYTES)]);
    }
}
