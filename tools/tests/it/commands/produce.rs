//! Tests `ringlog produce` with various kinds of input.

use crate::commands::World;

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn lines_are_decoded_from_any_encoding_and_line_ending() {
    let world = World::start();
    let windows = "\u{feff}k1:Grüße\r\nk2:v2\r\n";
    let forms: [(&str, Vec<u8>); 6] = [
        ("unix", "k1:Grüße\nk2:v2\n".into()),
        ("crlf", "k1:Grüße\r\nk2:v2\r\n".into()),
        ("mark", windows.into()),
        ("utf-16le", utf16(windows, u16::to_le_bytes)),
        ("utf-16be", utf16(windows, u16::to_be_bytes)),
        ("no-last-end", "k1:Grüße\r\nk2:v2".into()),
    ];
    for (name, bytes) in forms {
        assert_eq!(world.through(name, &["-K", ":"], &bytes), "[k1=Grüße][k2=v2]", "{name}");
    }
    assert_eq!(
        world.through("named", &["-K", ":", "--encoding", "latin1"], b"k1:Gr\xFC\xDFe\r\n"),
        "[k1=Grüße]"
    );
    world.ok(&["topic", "create", "code-page", "-p", "1"]);
    let said = world.feed(&["produce", "-t", "code-page"], b"Gr\xFC\xDFe\n");
    assert!(said.code == Some(2) && said.err.contains("line 1 is not UTF-8"), "{}", said.err);
    assert_eq!(world.feed(&["produce", "-t", "code-page", "-f", "bytes"], b"Gr\xFC\xDFe\n").code, Some(0));
    assert_eq!(world.ok(&["consume", "-t", "code-page", "-e", "-f", "hex"]), "4772fcdf65\n");
    let unmarked = utf16("k1:v1\r\n", u16::to_le_bytes);
    let said = world.feed(&["produce", "-t", "unix"], &unmarked);
    assert_eq!(said.code, Some(2), "{}", said.err);
    assert!(said.err.contains("line 1") && said.err.contains("--encoding utf-16le"), "{}", said.err);
}

#[test]
fn empty_value_before_crlf_is_a_tombstone() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "1"]);
    assert_eq!(world.feed(&["produce", "-t", "orders", "-K", ":", "-Z"], b"k1:v1\r\nk1:\r\n").code, Some(0));
    assert_eq!(world.ok(&["consume", "-t", "orders", "-e", "-f", "%k=%V "]), "k1=2 k1=-1 ");
}

#[test]
fn delimiters_accept_escape_sequences() {
    let world = World::start();
    assert_eq!(world.through("tab", &["-K", r"\t"], b"k1\tv1\nk2\tv2\n"), "[k1=v1][k2=v2]");
    assert_eq!(
        world.through("hex", &["-K", r"\x1f", "-D", r"\0"], b"k1\x1fv\n1\0k2\x1fv2\0"),
        "[k1=v\n1][k2=v2]"
    );
    assert_eq!(world.through("nul", &["-K", r"\0"], b"k1\0v1\n"), "[k1=v1]");
    let said = world.feed(&["produce", "-t", "tab", "-K", ";"], b"k:v\n");
    assert!(said.err.contains("no line has the key delimiter"), "{}", said.err);
    world.refused(&["produce", "-t", "tab", "-K", r"\q"], 2, r"supported escapes are \t");
}

#[test]
fn binary_formats_preserve_bytes() {
    let world = World::start();
    world.ok(&["topic", "create", "bytes", "-p", "1"]);
    let input = b"\xFF\xFEa\0\r\n\xEF\xBB\xBF\0\x80\n";
    let hex = |topic: &str| world.ok(&["consume", "-t", topic, "-e", "-f", "hex"]);
    assert_eq!(world.feed(&["produce", "-t", "bytes", "--format", "bytes"], input).code, Some(0));
    assert_eq!(hex("bytes"), "fffe61000d\nefbbbf0080\n");
    world.ok(&["topic", "create", "whole", "-p", "1"]);
    assert_eq!(world.feed(&["produce", "-t", "whole", "--format", "whole"], input).code, Some(0));
    assert_eq!(hex("whole"), "fffe61000d0aefbbbf00800a\n");
    // The hex and base64 output can be produced again.
    world.ok(&["topic", "create", "again", "-p", "1"]);
    for coding in ["hex", "base64"] {
        let printed = world.ok(&["consume", "-t", "whole", "-e", "-f", coding]);
        assert_eq!(world.feed(&["produce", "-t", "again", "-f", coding], printed.as_bytes()).code, Some(0));
    }
    assert_eq!(hex("again"), hex("whole").repeat(2));
}

#[test]
fn lines_within_the_size_limit_are_sent_despite_large_neighbors() {
    let world = World::start();
    let line = |letter: &str, bytes: usize| format!("{}\n", letter.repeat(bytes));
    let sizes = |topic: &str| world.ok(&["consume", "-t", topic, "-e", "-f", "%V "]);
    world.ok(&["topic", "create", "two", "-p", "1"]);
    let said =
        world.feed(&["produce", "-t", "two"], [line("a", 500_000), line("b", 700_000)].concat().as_bytes());
    assert_eq!((said.code, sizes("two").as_str()), (Some(0), "500000 700000 "), "{}", said.err);

    world.ok(&["topic", "create", "long", "-p", "1"]);
    let input = ["first\n".to_owned(), line("b", 1_200_000), "last\n".to_owned()].concat();
    // With compression, even the long line fits the size limit.
    for (options, code, arrived) in
        [(&[][..], Some(1), "5 4 "), (&["-z", "zstd"], Some(0), "5 4 5 1200000 4 ")]
    {
        let said = world.feed(&[&["produce", "-t", "long"], options].concat(), input.as_bytes());
        assert_eq!((said.code, sizes("long").as_str()), (code, arrived), "{}", said.err);
        assert_eq!(said.err.contains("line 2 is too large (about 1200"), code == Some(1), "{}", said.err);
    }

    world.ok(&["topic", "create", "small", "-p", "1", "-c", "max.message.bytes=1000"]);
    let said = world.feed(&["produce", "-t", "small"], line("c", 400).repeat(50).as_bytes());
    assert_eq!((said.code, sizes("small")), (Some(0), "400 ".repeat(50)), "{}", said.err);
}

#[test]
fn rejected_line_does_not_affect_other_lines() {
    let world = World::start();
    world.ok(&["topic", "create", "table", "-p", "1", "-c", "cleanup.policy=compact"]);
    let said = world.feed(&["produce", "-t", "table", "-K", ":"], b"k1:v1\nno key\nk2:v2\nnone\nk3:v3\n");
    assert_eq!(said.code, Some(1), "{}", said.err);
    for part in [
        "line 2: rejected by topic table: INVALID_RECORD",
        "line 4: ",
        "3 records sent",
        "2 records rejected",
    ] {
        assert!(said.err.contains(part), "{part} is not in {}", said.err);
    }
    assert_eq!(world.ok(&["consume", "-t", "table", "-e", "-f", "%k "]), "k1 k2 k3 ");
}

#[test]
fn json_output_round_trips_through_produce() {
    let world = World::start();
    for topic in ["from", "to"] {
        world.ok(&["topic", "create", topic, "-p", "3"]);
    }
    let send = |args: &[&str], input: &[u8]| {
        assert_eq!(
            world.feed(&[&["produce", "-t", "from", "-p", "2", "-f", "bytes"], args].concat(), input).code,
            Some(0)
        );
    };
    send(&["-K", ":", "-H", "h=1", "-H", "empty="], b"k\xFF:v\xFE\0\nk2:v2\n");
    send(&["-K", ":", "-Z"], b"k2:\n");
    let read = |topic: &str| world.ok(&["consume", "-t", topic, "-e", "--format", "json"]);
    let lines = read("from");
    assert!(lines.contains("value_base64") && lines.lines().count() == 3, "{lines}");
    assert_eq!(lines, world.ok(&["consume", "-t", "from", "-e", "-J"]));
    let said = world.feed(&["produce", "-t", "to", "--format", "json"], lines.as_bytes());
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert_eq!(read("to").replace(r#""topic":"to""#, r#""topic":"from""#), lines);

    let said =
        world.feed(&["produce", "-t", "to", "--format", "json"], b"{\"value\":\"fits\"}\n{\"id\":1}\n");
    assert_eq!(said.code, Some(2));
    assert!(said.err.contains("1 records sent") && said.err.contains("line 2"), "{}", said.err);
    world.ok(&["topic", "create", "one", "-p", "1"]);
    let said = world.feed(&["produce", "-t", "one", "--format", "json"], lines.as_bytes());
    assert!(
        said.err.contains("line 1: one has partitions 0 to 0; partition 2 does not exist"),
        "{}",
        said.err
    );
    assert_eq!(
        world.feed(&["produce", "-t", "one", "-f", "json", "-p", "-1"], lines.as_bytes()).code,
        Some(0)
    );
}

#[test]
fn producer_reconnects_after_a_restart_without_duplicates() {
    let mut world = World::start();
    world.ok(&["topic", "create", "log", "-p", "1"]);
    let mut producer = world.spawn_fed(&["produce", "-t", "log"]);
    let read = ["consume", "-t", "log", "-e"];
    producer.write("one\n");
    world.until_printed(&read, "one\n");
    world.restart();
    producer.write("two\n");
    world.until_printed(&read, "one\ntwo\n");
    let said = producer.finish();
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert!(said.err.contains("retrying") && said.err.contains("2 records sent"), "{}", said.err);
}
