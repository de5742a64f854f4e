//! Reads, reports and clean-ups that take several turns, over real sockets and alongside writes.

use crate::common::*;

const CHILDREN: usize = 6000;

fn populate(client: &mut Client, flags: i32) {
    client.call(&create(1, "/dir", b"", 0));
    for batch in Vec::from_iter(0..CHILDREN).chunks(500) {
        client.send(
            &batch
                .iter()
                .flat_map(|n| create(1, &format!("/dir/n{n:05}"), b"", flags))
                .collect::<Vec<_>>(),
        );
        batch
            .iter()
            .for_each(|_| assert_eq!(client.receive().error, 0));
    }
}

fn int(bytes: &[u8], at: usize) -> usize {
    u32::from_be_bytes(bytes[at..at + 4].try_into().unwrap()) as usize
}

/// Each create adds one zxid and one child, so a listing's zxid determines its content.
#[test]
fn concurrent_listings_are_atomic_and_precede_their_watch_events() {
    let server = TestServer::start("nio.numSelectorThreads=2");
    let mut writer = server.client();
    let mut readers = [(); 5].map(|()| server.client());
    populate(&mut writer, 0);
    let base = writer.call(&get(1, "/dir", false)).zxid;

    for round in 0..4 {
        let list = request(2, 12, &[text("/dir"), vec![1]].concat());
        readers.iter_mut().for_each(|reader| reader.send(&list));
        (0..5).for_each(|n| {
            assert_eq!(
                writer
                    .call(&create(1, &format!("/dir/m{round}{n:04}"), b"", 0))
                    .error,
                0
            )
        });

        for reader in &mut readers {
            let Reply {
                xid, zxid, body, ..
            } = reader.receive();
            let count = CHILDREN + (zxid - base) as usize;
            assert_eq!(
                (xid, int(&body, 0), body.len()),
                (2, count, 4 + 10 * count + 68)
            );
            assert_eq!(int(&body, body.len() - 12), count, "numChildren");
        }

        // Fires the watches of the readers that came after the other writes.
        writer.call(&create(1, &format!("/dir/z{round:05}"), b"", 0));
        readers
            .iter_mut()
            .for_each(|reader| assert_eq!(reader.receive().xid, -1));
    }
}

#[test]
fn a_client_that_leaves_during_a_large_read_blocks_no_other() {
    let server = TestServer::start("nio.numSelectorThreads=1");
    let mut client = server.client();
    populate(&mut client, 1);
    let list = request(2, 8, &[text("/dir"), vec![0]].concat());
    (0..10).for_each(|_| server.client().send(&list.repeat(3)));
    assert_eq!(int(&client.call(&list).body, 0), CHILDREN);
    assert_eq!(
        int(&client.call(&request(3, 103, &text("/dir/n01"))).body, 0),
        1000
    );
    assert_eq!(server.query("dump").matches("\t/dir/n").count(), CHILDREN);
}

#[test]
fn many_watches_are_restored_reported_and_dropped() {
    let server = TestServer::start("");
    let mut client = server.client();
    let paths: Vec<u8> = (0..CHILDREN)
        .flat_map(|n| text(&format!("/none/n{n}")))
        .collect();
    let body = [
        &[0; 12][..],
        &(CHILDREN as u32).to_be_bytes(),
        &paths,
        &[0; 4],
    ]
    .concat();

    assert_eq!(client.call(&request(-8, 101, &body)).xid, -8);
    for word in ["wchp", "wchc"] {
        assert_eq!(
            server.query(word).matches("/none/n").count(),
            CHILDREN,
            "{word}"
        );
    }

    drop(client);
    server.wait_for_metric("watch_count", "0");
    assert_eq!(
        server.query("wchs"),
        "0 connections watching 0 paths\nTotal watches:0\n"
    );
}

#[test]
fn the_watches_of_closed_connections_do_not_pile_up() {
    const CLIENTS: usize = 6;
    const REQUESTS: usize = 10;
    const PATHS: usize = 600;

    let server = TestServer::start("nio.numSelectorThreads=1");
    let restore = |request_number: usize| {
        let paths: Vec<u8> = (0..PATHS)
            .flat_map(|n| text(&format!("/{request_number}/{n}")))
            .collect();
        request(
            -8,
            101,
            &[&[0; 12][..], &(PATHS as u32).to_be_bytes(), &paths, &[0; 4]].concat(),
        )
    };
    let requests: Vec<u8> = (0..REQUESTS).flat_map(restore).collect();

    for _ in 0..8 {
        let mut clients = [(); CLIENTS].map(|()| server.client());
        clients.iter_mut().for_each(|client| client.send(&requests));
        clients
            .iter_mut()
            .for_each(|client| (0..REQUESTS).for_each(|_| assert_eq!(client.receive().xid, -8)));

        let watches: usize = server.metric("watch_count").parse().unwrap();
        assert!(
            watches <= 2 * CLIENTS * REQUESTS * PATHS,
            "{watches} watches"
        );

        clients
            .iter_mut()
            .for_each(|client| drop(client.call(&request(1, CLOSE, &[]))));
    }
}
