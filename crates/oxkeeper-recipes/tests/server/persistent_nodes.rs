//! Persistent nodes, group membership and service discovery against a real server, through
//! deletions, outages and session expiry.

use crate::common::*;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, SessionState};
use oxkeeper_recipes::{
    CacheState, DiscoveryError, GroupMember, NodeState, NodeStates, PersistentNode,
    PersistentTtlNode, ServiceDiscovery, ServiceInstance, ServiceProvider, ServiceType, Strategy,
};
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

async fn comes(states: &mut NodeStates, expected: &NodeState) {
    while soon("state", states.next()).await.as_ref() != Some(expected) {}
}

async fn data(client: &Client, path: &str) -> Option<Vec<u8>> {
    client.get(path).await.ok().map(|(data, _)| data)
}

#[tokio::test]
async fn a_persistent_node_is_recreated_until_it_is_closed() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    create(&other, "/app", "").await;
    let app = client.at("/app").unwrap();
    let node = PersistentNode::start(&app, "/deep/down/node", "1", CreateMode::Ephemeral);
    assert_eq!(
        soon("creation", node.created()).await.unwrap(),
        "/deep/down/node"
    );
    let full = "/app/deep/down/node";
    for round in 0..5 {
        let expected = round.to_string().into_bytes();
        soon("write", node.set_data(&expected)).await.unwrap();
        assert_eq!(data(&other, full).await, Some(expected.clone()));
        other.delete(full, -1).await.unwrap();
        eventually("coming back", async || {
            data(&other, full).await == Some(expected.clone())
        })
        .await;
    }
    assert_eq!(
        other.exists(full).await.unwrap().unwrap().ephemeral_owner,
        client.session().0
    );

    let too_large = soon("refusal", node.set_data(vec![0; 2 << 20]))
        .await
        .unwrap_err();
    assert!(
        matches!(too_large, ClientError::TooLarge { .. }),
        "{too_large}"
    );
    assert_eq!(
        (data(&other, full).await, node.state()),
        (Some(b"4".to_vec()), NodeState::There)
    );
    soon("deletion", node.close()).await.unwrap();
    assert_eq!(other.exists(full).await.unwrap(), None);
    // Dropping it deletes the node too.
    let node = PersistentNode::start(&app, "/other", "", CreateMode::Persistent);
    soon("creation", node.created()).await.unwrap();
    drop(node);
    eventually("deletion", async || {
        other.exists("/app/other").await.unwrap().is_none()
    })
    .await;
}

#[tokio::test]
async fn a_persistent_node_keeps_its_number_and_is_not_duplicated_by_lost_responses() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let client = short_lived(&proxy.address()).await;
    let other = direct(&server).await;

    for mode in [
        CreateMode::EphemeralSequential,
        CreateMode::PersistentSequential,
    ] {
        for _ in 0..10 {
            let node = PersistentNode::start_protected(&client, "/line/n-", "x", mode);
            tokio::task::yield_now().await;
            proxy.cut();
            proxy.restore();

            let path = soon("creation", node.created()).await.unwrap();
            assert!(
                path.starts_with("/line/_c_") && path.contains("-n-00000"),
                "{path}"
            );

            other.delete(&path, -1).await.unwrap();
            eventually("coming back", async || {
                other.exists(&path).await.unwrap().is_some()
            })
            .await;
            eventually("one alone", async || {
                other.children("/line").await.unwrap().0.len() == 1
            })
            .await;
            soon("deletion", node.close()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn an_unacknowledged_create_is_adopted_and_a_late_duplicate_deleted() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let client = short_lived(&proxy.address()).await;
    let other = direct(&server).await;
    create(&other, "/line", "").await;
    let line = async || other.children("/line").await.unwrap().0;

    proxy.mute();
    let node =
        PersistentNode::start_protected(&client, "/line/n-", "x", CreateMode::EphemeralSequential);
    eventually("creation", async || line().await.len() == 1).await;
    let expected = format!("/line/{}", line().await[0]);
    proxy.cut();
    proxy.restore();
    assert_eq!(soon("creation", node.created()).await.unwrap(), expected);

    // Simulates a second create that the server received on the lost connection.
    let name = expected.strip_suffix("0000000000").unwrap();
    let late = client
        .create(name, "x", CreateMode::EphemeralSequential)
        .await
        .unwrap()
        .0;
    eventually("removal of the late one", async || {
        other.exists(&late).await.unwrap().is_none()
    })
    .await;
    assert_eq!(node.state(), NodeState::There);

    // A create that is abandoned before its response leaves no node either.
    proxy.mute();
    let unwanted =
        PersistentNode::start_protected(&client, "/line/m-", "x", CreateMode::PersistentSequential);
    eventually("creation", async || line().await.len() == 2).await;
    drop(unwanted);
    proxy.cut();
    proxy.restore();
    eventually("removal of the unwanted one", async || {
        line().await.len() == 1
    })
    .await;
    assert_eq!(format!("/line/{}", line().await[0]), expected);
}

#[tokio::test]
async fn an_outage_is_reported_and_a_deleted_node_recreated() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    let node = PersistentNode::start(&client, "/node", "1", CreateMode::Ephemeral);
    let mut states = node.states();
    comes(&mut states, &NodeState::There).await;
    let before = other.exists("/node").await.unwrap().unwrap().czxid;

    proxy.cut();
    comes(&mut states, &NodeState::MayBeGone).await;
    other.delete("/node", -1).await.unwrap();
    let setting = tokio::spawn(async move {
        node.set_data("2").await.unwrap();
        node
    });

    proxy.restore();
    comes(&mut states, &NodeState::There).await;
    let node = soon("write", setting).await.unwrap();
    assert_eq!(data(&other, "/node").await.unwrap(), b"2");
    assert!(before < other.exists("/node").await.unwrap().unwrap().czxid);

    // Another client's data stays until the next reconnect, which rewrites the node.
    other.set("/node", "theirs", -1).await.unwrap();
    proxy.cut();
    comes(&mut states, &NodeState::MayBeGone).await;
    proxy.restore();
    comes(&mut states, &NodeState::There).await;
    assert_eq!(data(&other, "/node").await.unwrap(), b"2");
    drop(node);
}

#[tokio::test]
async fn a_persistent_node_ends_with_its_session_and_its_successor_waits() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let client = short_lived(&proxy.address()).await;
    let other = direct(&server).await;

    let lasting = PersistentNode::start(&client, "/lasting", "", CreateMode::Persistent);
    soon("creation", lasting.created()).await.unwrap();
    let old = PersistentNode::start(&client, "/node", "old", CreateMode::Ephemeral);
    let mut states = old.states();
    comes(&mut states, &NodeState::There).await;

    // A restarted program begins before its previous session has expired.
    let new = PersistentNode::start(&other, "/node", "new", CreateMode::Ephemeral);
    let mut new_states = new.states();
    comes(&mut new_states, &NodeState::OfAnother).await;
    assert_eq!(data(&other, "/node").await.unwrap(), b"new");

    proxy.cut();
    comes(&mut states, &NodeState::MayBeGone).await;
    comes(&mut new_states, &NodeState::There).await;
    assert_eq!(
        other
            .exists("/node")
            .await
            .unwrap()
            .unwrap()
            .ephemeral_owner,
        other.session().0
    );

    proxy.restore();
    let mut last = None;
    while let Some(state) = soon("end", states.next()).await {
        last = Some(state);
    }
    let Some(NodeState::Ended(reason)) = last else {
        panic!("{last:?}")
    };
    assert!(reason.is(ErrorCode::SessionExpired), "{reason}");
    assert!(
        old.set_data("late")
            .await
            .unwrap_err()
            .is(ErrorCode::SessionExpired)
    );

    old.close().await.unwrap();
    assert_eq!(
        data(&other, "/node").await.unwrap(),
        b"new",
        "another session's node is not deleted"
    );
    assert!(
        lasting
            .close()
            .await
            .unwrap_err()
            .is(ErrorCode::SessionExpired),
        "it is left"
    );
    assert_eq!(client.current_state(), SessionState::Expired);
}

#[tokio::test]
async fn a_refused_request_ends_a_persistent_node() {
    let server = start("");
    let client = direct(&server).await;
    client
        .create("/e", "", CreateMode::Ephemeral)
        .await
        .unwrap();

    let node = PersistentNode::start(&client, "/e/below", "", CreateMode::Ephemeral);
    assert!(
        soon("refusal", node.created())
            .await
            .unwrap_err()
            .is(ErrorCode::NoChildrenForEphemerals)
    );

    let node = PersistentTtlNode::start(&client, "/ttl", "", Duration::from_secs(60));
    assert!(
        soon("refusal", node.created())
            .await
            .unwrap_err()
            .is(ErrorCode::Unimplemented),
        "without extended types"
    );

    let node = PersistentNode::start(&client, "no/path", "", CreateMode::Ephemeral);
    assert!(matches!(
        soon("refusal", node.created()).await,
        Err(ClientError::Path { .. })
    ));
}

#[tokio::test]
async fn a_ttl_node_is_refreshed_and_expires_after_its_owner() {
    let server = start("extendedTypesEnabled=true\nznode.container.checkIntervalMs=50");
    let client = direct(&server).await;
    let other = direct(&server).await;
    let ttl = Duration::from_secs(3);
    let node = PersistentTtlNode::start(&client, "/jobs/nightly", "1", ttl);
    assert_eq!(
        soon("creation", node.created()).await.unwrap(),
        "/jobs/nightly"
    );

    let mut touches = BTreeMap::new();
    eventually("five touches", async || {
        if let Some(stat) = other.exists("/jobs/nightly/touch").await.unwrap() {
            touches.insert(stat.mzxid, stat.mtime);
        }
        touches.len() >= 5
    })
    .await;
    assert_eq!(
        (node.last_touch(), node.state()),
        (Ok(()), NodeState::There)
    );

    soon("write", node.set_data("2")).await.unwrap();
    assert_eq!(data(&other, "/jobs/nightly").await.unwrap(), b"2");
    drop(node);
    eventually("the end", async || {
        other.exists("/jobs/nightly").await.unwrap().is_none()
    })
    .await;

    let touched = UNIX_EPOCH + Duration::from_millis(touches.pop_last().unwrap().1 as u64);
    assert!(touched.elapsed().unwrap() >= ttl, "it was deleted early");
}

#[tokio::test]
async fn group_members_see_joins_updates_and_leaves() {
    let server = start("");
    let clients = [
        direct(&server).await,
        direct(&server).await,
        direct(&server).await,
    ];
    let mut members = Vec::new();
    for (n, client) in clients.iter().enumerate() {
        members.push(GroupMember::start_with(
            client,
            "/cluster/members",
            &format!("host-{n}"),
            n.to_string(),
        ));
    }
    assert!(
        members[1].members().contains_key("host-1"),
        "a member lists itself from the start"
    );

    for member in &members {
        soon("membership", member.ready()).await.unwrap();
    }

    let group = |pairs: &[(&str, &str)]| -> BTreeMap<String, Vec<u8>> {
        pairs
            .iter()
            .map(|(id, data)| (id.to_string(), data.as_bytes().to_vec()))
            .collect()
    };
    let all = group(&[("host-0", "0"), ("host-1", "1"), ("host-2", "2")]);
    for member in &members {
        eventually("the same view", async || member.members() == all).await;
    }

    soon("write", members[0].set_data("zero")).await.unwrap();
    soon("leaving", members.remove(2).leave()).await.unwrap();
    let left = group(&[("host-0", "zero"), ("host-1", "1")]);
    for member in &members {
        eventually("the same view", async || member.members() == left).await;
    }

    clients[1].close().await.unwrap();
    eventually("one is left", async || members[0].members().len() == 1).await;
    assert!(
        matches!(members[1].state(), NodeState::Ended(ClientError::Closed)),
        "{:?}",
        members[1].state()
    );

    let by_address = GroupMember::start(&clients[0], "/others", "a");
    soon("membership", by_address.ready()).await.unwrap();
    assert_eq!(
        clients[0].get("/others/a").await.unwrap().0,
        by_address.members()["a"]
    );
}

type Payload = BTreeMap<String, i32>;

fn web(id: &str, service_type: ServiceType) -> ServiceInstance<Payload> {
    let payload = Some(Payload::from([("weight".to_string(), 3)]));
    ServiceInstance {
        id: id.into(),
        port: Some(8080),
        payload,
        service_type,
        ..ServiceInstance::new("web")
    }
}

fn ids(provider: &ServiceProvider<Payload>) -> Vec<String> {
    provider
        .instances()
        .iter()
        .map(|instance| instance.id.clone())
        .collect()
}

#[tokio::test]
async fn services_are_registered_found_updated_and_unregistered() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    let discovery =
        ServiceDiscovery::<Payload>::new(&client, "/services").payload_class("java.util.HashMap");
    let elsewhere =
        ServiceDiscovery::<Payload>::new(&other, "/services").payload_class("java.util.HashMap");
    assert_eq!(
        (
            elsewhere.names().await.unwrap().len(),
            elsewhere.instances("web").await.unwrap().instances.len()
        ),
        (0, 0)
    );

    let types = [
        ServiceType::Dynamic,
        ServiceType::Static,
        ServiceType::Permanent,
        ServiceType::DynamicSequential,
    ];
    let mut registrations = Vec::new();
    for (n, service_type) in types.into_iter().enumerate() {
        registrations.push(
            discovery
                .register(web(&format!("id-{n}"), service_type))
                .await
                .unwrap(),
        );
    }
    assert_eq!(
        registrations[3].path().unwrap(),
        "/services/web/id-30000000003"
    );
    let mut owners = Vec::new();
    for registration in &registrations {
        let stat = other
            .exists(&registration.path().unwrap())
            .await
            .unwrap()
            .unwrap();
        owners.push(stat.ephemeral_owner == client.session().0);
    }
    assert_eq!(owners, [true, false, false, true]);
    assert_eq!(elsewhere.names().await.unwrap(), ["web"]);
    create(&other, "/services/web/notes", "no instance").await;
    let found = elsewhere.instances("web").await.unwrap();
    assert_eq!(
        (found.instances.len(), &found.unreadable[0].path[..]),
        (4, "/services/web/notes")
    );
    let failed = elsewhere.instance("web", "notes").await.unwrap_err();
    assert!(matches!(failed, DiscoveryError::Unreadable(_)), "{failed}");

    let mut changed = web("id-0", ServiceType::Dynamic);
    changed.payload.as_mut().unwrap().insert("weight".into(), 7);
    registrations[0].update(changed.clone()).await.unwrap();
    assert_eq!(
        elsewhere.instance("web", "id-0").await.unwrap(),
        Some(changed)
    );
    let of_another = registrations[0]
        .update(web("id-1", ServiceType::Dynamic))
        .await
        .unwrap_err();
    assert!(
        matches!(of_another, DiscoveryError::OtherInstance { .. }),
        "{of_another}"
    );

    // A node left by an earlier run is replaced at once.
    other
        .create("/services/web/again", "old", CreateMode::Ephemeral)
        .await
        .unwrap();
    let again = discovery
        .register(web("again", ServiceType::Dynamic))
        .await
        .unwrap();
    assert_eq!(again.state(), NodeState::There);
    assert_eq!(
        other
            .exists("/services/web/again")
            .await
            .unwrap()
            .unwrap()
            .ephemeral_owner,
        client.session().0
    );
    again.unregister().await.unwrap();
    for registration in registrations {
        registration.unregister().await.unwrap();
    }
    eventually("no instance is left", async || {
        other.children("/services/web").await.unwrap().0 == ["notes"]
    })
    .await;
    let mut kept = web("stays", ServiceType::Static);
    kept.enabled = false;
    drop(discovery.register(kept).await.unwrap());
    drop(
        discovery
            .register(web("goes", ServiceType::Dynamic))
            .await
            .unwrap(),
    );
    eventually("the dynamic one goes", async || {
        elsewhere.instances("web").await.unwrap().instances.len() == 1
    })
    .await;
}

#[tokio::test]
async fn a_provider_selects_live_instances_through_outages() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    let discovery = ServiceDiscovery::<Payload>::new(&other, "/services").writing_enabled();
    let found = ServiceDiscovery::<Payload>::new(&client, "/services");
    let provider = |strategy| {
        found
            .provider("web", strategy)
            .down_after(2, Duration::from_secs(3600))
    };
    let [turns, sticky, random] =
        [Strategy::RoundRobin, Strategy::Sticky, Strategy::Random].map(provider);
    soon("fill", turns.ready()).await.unwrap();
    assert_eq!(turns.instance(), None);

    let mut registrations = Vec::new();
    for id in ["a", "b", "c"] {
        registrations.push(
            discovery
                .register(web(id, ServiceType::Dynamic))
                .await
                .unwrap(),
        );
    }
    let disabled = ServiceInstance {
        enabled: false,
        ..web("d", ServiceType::Static)
    };
    discovery.register(disabled).await.unwrap();
    create(&other, "/services/web/notes", "no instance").await;
    for provider in [&turns, &sticky, &random] {
        eventually("all of them", async || {
            ids(provider) == ["a", "b", "c"] && provider.unreadable().len() == 1
        })
        .await;
    }
    let given: Vec<_> = (0..7)
        .map(|_| turns.instance().unwrap().id.clone())
        .collect();
    assert_eq!(given, ["a", "b", "c", "a", "b", "c", "a"]);
    let stuck = sticky.instance().unwrap();
    assert!((0..20).all(|_| sticky.instance().unwrap().id == stuck.id));
    eventually("each at some time", async || {
        random.instance().unwrap().id == "c"
    })
    .await;

    turns.note_error(&turns.instances()[0]);
    assert_eq!(ids(&turns), ["a", "b", "c"], "one error is not enough");
    turns.note_error(&turns.instances()[0]);
    assert_eq!(ids(&turns), ["b", "c"]);
    let brief = found
        .provider("web", Strategy::Random)
        .down_after(1, Duration::from_millis(1));
    soon("fill", brief.ready()).await.unwrap();
    brief.note_error(&brief.instances()[0]);
    eventually("up again", async || ids(&brief) == ["a", "b", "c"]).await;

    proxy.cut();
    eventually("knowing of it", async || {
        turns.state() == CacheState::MayBeStale
    })
    .await;
    registrations.remove(2).unregister().await.unwrap();
    assert_eq!(ids(&turns), ["b", "c"], "what was known last");
    proxy.restore();
    eventually("one less", async || {
        ids(&turns) == ["b"] && turns.state() == CacheState::Whole
    })
    .await;
    eventually("another to stick to", async || {
        let id = &sticky.instance().unwrap().id;
        *id != "c" && (stuck.id == "c" || *id == stuck.id)
    })
    .await;
}
