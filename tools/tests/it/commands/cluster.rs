//! Tests `ringlog cluster`, `ringlog broker` and the options that all commands share: broker addresses, name patterns
//! and JSON output.

use crate::brokers::ports;
use crate::commands::World;
use crate::harness::{page, samples, until};

#[test]
fn cluster_command_reports_id_brokers_and_health() {
    let world = World::start();
    world.topic("orders", &[1, 1]);
    let cluster = world.json(&["cluster"]);
    let id = cluster["cluster_id"].as_str().expect("an id");
    assert_eq!(world.ok(&["cluster", "id"]), format!("{id}\n"));
    assert_eq!((&cluster["partitions"], &cluster["leaderless"]), (&2.into(), &serde_json::json!([])));
    assert_eq!(world.json(&["broker", "list"])["brokers"], cluster["brokers"]);
    let broker = &cluster["brokers"][0];
    assert_eq!((&broker["leads"], &broker["is_controller"]), (&2.into(), &true.into()));
    assert_eq!(broker["leads_by_core"], serde_json::json!([2]));
    let table = world.ok(&["cluster", "info"]);
    assert!(table.starts_with(&format!("cluster {id}\n")) && table.contains(&world.address), "{table}");
    assert!(!table.contains('\x1b'), "no colour in a pipe: {table:?}");
    assert_eq!((&cluster["is_well"], &cluster["quorum_leader"]), (&true.into(), &broker["id"]));
    assert!(table.contains(&format!("\nmetadata version: {}\n", cluster["metadata_version"])), "{table}");
    assert_eq!(world.ok(&["cluster", "status"]), table, "and nothing to raise an alarm for");
}

/// Starts a cluster of three brokers.
fn three() -> Vec<World> {
    let ports = ports::<3>();
    let voters: Vec<String> = (1..).zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let voters = format!("controller.quorum.voters={}", voters.join(","));
    let start = |(id, port): (i32, u16)| {
        let (id, listen) = (format!("node.id={id}"), format!("interbroker.listen={port}"));
        World::with("0", &[&id, &listen, &voters, "admin.listen=127.0.0.1:0"])
    };
    // Start them concurrently, because each waits for the others.
    std::thread::scope(|scope| {
        let starting: Vec<_> = (1..).zip(ports).map(|at| scope.spawn(move || start(at))).collect();
        starting.into_iter().map(|world| world.join().expect("it starts")).collect()
    })
}

#[test]
fn unreachable_broker_appears_in_status_output_metrics_and_health() {
    let mut worlds = three();
    worlds[0].ok(&["topic", "create", "orders", "-p", "3", "-r", "3", "-c", "min.insync.replicas=3"]);
    until("all replicas are in sync", || worlds[1].run(&["cluster", "status"]).code == Some(0));
    drop(worlds.pop());
    let told = || worlds[0].json(&["cluster"]);
    until("they are missed", || told()["under_replicated"].as_array().map(Vec::len) == Some(3));
    let status = worlds[0].run(&["cluster", "status"]);
    assert_eq!(status.code, Some(5), "{}", status.err);
    assert!(status.out.contains("3 under-replicated"), "{}", status.out);
    let told = told();
    assert_eq!((&told["out_of_reach"], &told["is_well"]), (&serde_json::json!([3]), &false.into()), "{told}");
    let one = &told["unwell_partitions"][0];
    assert_eq!((&one["topic"], one["isr"].as_array().map(Vec::len)), (&"orders".into(), Some(2)), "{told}");
    let admins = || worlds.iter().map(|world| world.broker.admin().expect("it is set"));
    let sum = |metric: &str| {
        admins().map(|admin| samples(&page(admin, "/metrics"), metric).iter().sum::<f64>()).sum::<f64>()
    };
    until("each is counted once", || sum("ringlog_under_replicated_partitions") == 3.0);
    assert_eq!((sum("ringlog_active_controller_count"), sum("ringlog_offline_partitions_count")), (1.0, 0.0));
    for admin in admins() {
        let health = page(admin, "/health");
        assert!(
            health.contains("200 OK") && health.contains("warning: 3 partitions have fewer in-sync"),
            "{health}"
        );
        let home = page(admin, "/");
        assert!(home.contains("Broker 3 is offline"), "{home}");
        assert!(home.contains("3 partitions are below min.insync.replicas"), "{home}");
    }
    // With only one of its three brokers left, the cluster has no quorum, and the broker must report that.
    drop(worlds.pop());
    until("nobody leads the metadata", || {
        let told = worlds[0].json(&["cluster"]);
        (&told["quorum_leader"], &told["out_of_reach"])
            == (&serde_json::Value::Null, &serde_json::json!([2, 3]))
    });
}

/// Binds a local address without listening, so that connections to it are refused while the socket exists.
fn refusing_address(address: &str) -> Option<(socket2::Socket, String)> {
    let address: std::net::SocketAddr = address.parse().expect("an address");
    let socket =
        socket2::Socket::new(socket2::Domain::for_address(address), socket2::Type::STREAM, None).ok()?;
    // Binding an IPv6 address fails on a machine without IPv6.
    socket.bind(&address.into()).ok()?;
    let bound = socket.local_addr().expect("it is bound").as_socket().expect("of the internet").to_string();
    Some((socket, bound))
}

#[test]
fn broker_addresses_are_accepted_in_common_forms() {
    let world = World::start();
    let [(_one, one), (_two, two)] = [0, 1].map(|_| refusing_address("127.0.0.1:0").expect("a free port"));
    world.ok(&["topic", "create", "orders"]);
    let port = world.address.rsplit(':').next().expect("a port");
    // Make the IPv6 address refuse connections. `localhost` resolves to it first, so the client must fall back to
    // IPv4, where the broker listens.
    let _six = refusing_address(&format!("[::1]:{port}"));
    let lists = [
        format!("{one}, {}", world.address),
        format!("{one},{two},PLAINTEXT://{}", world.address),
        format!("localhost:{port}"),
        format!(":{port}"),
    ];
    let run = |brokers: &str, args: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
        crate::commands::said(command.args(args).args(["-b", brokers]).output().expect("the binary runs"))
    };
    for list in lists {
        let said = run(&list, &["topic", "list"]);
        assert_eq!(said.code, Some(0), "{list}: {}", said.err);
        assert!(said.out.contains("orders"), "{list}");
    }
    let said = run(&format!("{one}, {two}"), &["topic", "list"]);
    assert_eq!(said.code, Some(4));
    assert!(said.err.contains(&format!("cannot connect to {one}, {two}")), "{}", said.err);
    assert_eq!(said.err.matches("onnection refused").count(), 1, "{}", said.err);
    assert_eq!(run("SSL://a:9093", &["topic", "list"]).code, Some(2));
}

#[test]
fn if_exists_and_if_not_exists_suppress_errors() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "2"]);
    world.refused(&["topic", "create", "orders"], 1, "TOPIC_ALREADY_EXISTS");
    assert_eq!(world.ok(&["topic", "create", "orders", "returns", "--if-not-exists"]), "created returns\n");
    let gone = world.run(&["topic", "delete", "none", "returns", "--if-exists", "--yes"]);
    assert_eq!((gone.code, gone.out.as_str()), (Some(0), "deleted returns\n"), "{}", gone.err);
    assert!(gone.err.contains("none does not exist"), "{}", gone.err);
    assert_eq!(world.ok(&["topic", "alter", "none", "--if-exists", "-c", "retention.ms=1"]), "");
    assert_eq!(world.ok(&["topic", "describe", "none", "--if-exists"]), "");
    assert_eq!(world.ok(&["group", "delete", "none", "--if-exists", "--yes"]), "");
}

#[test]
fn patterns_match_existing_topic_and_group_names() {
    let world = World::start();
    for topic in ["tmp-1", "tmp-2", "orders"] {
        world.ok(&["topic", "create", topic, "-p", "1"]);
        world.ok(&["group", "reset-offsets", topic, "-t", topic, "--to-latest", "--execute"]);
    }
    assert_eq!(world.ok(&["topic", "list", "tmp-*"]).lines().count(), 3);
    assert_eq!(world.ok(&["topic", "list", "^tmp-[2-9]"]).lines().count(), 2);
    assert_eq!(world.ok(&["group", "list", "tmp*"]).lines().count(), 3);
    assert_eq!(world.json(&["group", "describe", "*"])["groups"].as_array().map(Vec::len), Some(3));
    assert_eq!(
        world.json(&["topic", "describe", "orders,tmp-1"])["topics"].as_array().map(Vec::len),
        Some(2)
    );
    world.refused(&["topic", "delete", "tmp-*"], 2, "--yes");
    assert_eq!(world.ok(&["topic", "delete", "tmp-*", "--yes"]), "deleted tmp-1\ndeleted tmp-2\n");
    world.refused(&["topic", "delete", "tmp-*", "--yes"], 1, "no topic matches tmp-*");
}

#[test]
fn unknown_group_state_is_rejected_with_the_valid_states() {
    let world = World::start();
    world.topic("orders", &[1]);
    world.ok(&["group", "reset-offsets", "pay", "-t", "orders", "--to-latest", "--execute"]);
    for state in ["Empty", "empty", "stable,EMPTY"] {
        assert!(world.ok(&["group", "list", "--state", state]).contains("pay"), "{state}");
    }
    assert!(!world.ok(&["group", "list", "--state", "preparing-rebalance"]).contains("pay"));
    world.refused(&["group", "list", "--state", "Active"], 2, "Stable, Empty, PreparingRebalance");
}

#[test]
fn topic_commands_report_size_and_offsets_by_timestamp() {
    let world = World::start();
    world.topic("orders", &[5, 3]);
    let sized = world.json(&["topic", "list", "--size"]);
    assert!(sized["topics"][0]["bytes"].as_i64().is_some_and(|bytes| bytes > 0), "{sized}");
    assert!(world.ok(&["topic", "list", "--size"]).starts_with("NAME    PARTITIONS  REPLICAS  SIZE\n"));
    let offsets = |at: &str| {
        let told = world.json(&["topic", "offsets", "orders", "--at", at]);
        let rows = told["offsets"].as_array().expect("rows").clone();
        rows.iter().map(|row| row["offset"].as_i64().unwrap_or(-1)).collect::<Vec<_>>()
    };
    assert_eq!((offsets("end"), offsets("earliest"), offsets("-1")), (vec![5, 3], vec![0, 0], vec![5, 3]));
    // The records' timestamps are 1 s, 2 s and so on after the Unix epoch.
    assert_eq!(offsets("1970-01-01T00:00:04"), [3, -1]);
    assert_eq!(offsets("newest"), [4, 2]);
}

#[test]
fn json_output_accepts_the_format_option_and_legacy_flags() {
    let world = World::start();
    world.ok(&["topic", "create", "orders"]);
    for spelling in [&["--format", "json"][..], &["--format", "JSON"], &["--json"], &["-J"]] {
        for command in [
            &["topic", "list"][..],
            &["group", "list"],
            &["config", "list"],
            &["cluster"],
            &["broker", "list"],
        ] {
            let out = world.ok(&[command, spelling].concat());
            assert!(
                out.starts_with('{') && out.contains(r#""schema_version":1"#),
                "{command:?} {spelling:?}: {out}"
            );
        }
        let mut doctor = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let said =
            crate::commands::said(doctor.arg("doctor").args(spelling).output().expect("the binary runs"));
        assert!(said.out.contains(r#""findings":["#), "{}", said.out);
    }
}
