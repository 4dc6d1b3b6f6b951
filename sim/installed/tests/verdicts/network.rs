//! Tests the name server, the environment variables that hold addresses, writes that arrive in pieces, and duplicated
//! datagrams.

use crate::{
    folder::{Folder, SERVER},
    functions::compile,
    image,
    outcome::{
        Sign::{Passed, Prints, Quotes, Says},
        expect,
    },
    races::GO,
    wording,
};

const RUN: &str = "[run]\ntime = '2s'\nrecovery = '5s'\nalarms = ['BUG']\n";

const SLOW_LINK: &str = "{ at = '0.1s', do = 'slow-link', from = 'sender', to = 'db', delay = '1ms', for = '1.5s' }";

/// Two servers with an SRV record. Each runs a script before it starts.
fn with_script(script: &str, more: &str) -> String {
    format!("[node.db]\ncount = 2\ncommand = '''{script}\nexec /here/keeper serve log'''\n{more}\n{RUN}")
}

fn with_receiver(receiver: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper receive {receiver}'\n[node.sender]\ncommand = '/here/keeper send db'\n{RUN}"
    )
}

#[test]
fn the_name_server_knows_addresses_names_and_services() {
    let script = "for question in 'DB-2 1' 'db-2 28' 'db-3 1' '2.0.0.10.in-addr.arpa 12' '_db._tcp.shop 33' '. 1'
        do /here/keeper dig $question; done; getent ahostsv4 db-1.";
    let answers = [
        "DB-2: 0 [<10><0><0><2>]",
        "db-2: 0 []",
        "db-3: 3 []",
        "in-addr.arpa: 0 [<4>db-2<0>]",
        "shop: 0 [<0><0><0><1><0><7><4>db-1<0> <0><0><0><1><0><7><4>db-2<0>]",
        ".: 0 []",
        "10.0.0.1 STREAM db-1",
    ];
    expect(Folder::new("").log(&with_script(script, "srv = { '_db._tcp.shop' = 7 }"), ""), 0, &answers.map(Prints));
}

#[test]
fn a_wrong_srv_record_gets_its_remedy() {
    for record in ["_db._tcp.shop = 7", "'a..b' = 7", "a = 70000", "a = 'b'"] {
        let folder = Folder::new(&format!("{SERVER}srv = {{ {record} }}"));
        expect(
            folder.run(&["plan", "system.toml", "--seed", "1"]),
            2,
            &[Prints("system.toml:3:"), Says(wording::FORM_OF_SRV)],
        );
    }
}

#[test]
fn machines_have_a_name_server_and_addresses() {
    let system = with_script("echo \"$NODE <$ADDRESS> <$ADDRESSES> <$PEER_ADDRESSES>\"; /here/keeper dig db-1 1", "");
    let texts = ["db-2 <10.0.0.2> <10.0.0.1 10.0.0.2> <10.0.0.1>", "db-1: 0 [<10><0><0><1>]"];
    expect(Folder::new("").log(&system, ""), 0, &texts.map(Prints));
}

#[test]
fn a_server_that_needs_its_address_and_the_name_server_passes_every_kind_of_plan() {
    let script = "[ -n \"$ADDRESS\" ] && /here/keeper dig db-1 1 || exit 1";
    let folder = Folder::new(&with_script(script, "[admin.look]\ncommand = 'test -n \"$ADDRESSES\"'"));
    expect(folder.outcome(&["run", "system.toml", "--seeds", "1..3"]), 0, &[]);
}

#[test]
fn an_image_gets_its_fixed_address_and_its_aliases_but_keeps_its_own_variable() {
    let folder = image::folder(&[]);
    let service = |more: &str| {
        let script = "echo \"<$$ADDRESS>\"; keeper dig other 1; exec keeper serve log";
        format!("{{image: target/db.tar, entrypoint: [sh, -c, '{script}'], {more}}}")
    };
    let fixed = service("networks: {default: {ipv4_address: 172.28.0.9, aliases: [other]}}");
    let text = format!("services:\n  a: {fixed}\n  b: {}\n", service("environment: [ADDRESS=own]"));
    folder.write("compose.yaml", &(text + "x-reenact: {run: {time: 1s, faults: []}}"));
    let (_, plan) = folder.run(&["plan", "compose.yaml", "--seed", "1"]);
    folder.write("plan.toml", &plan[plan.find("reenact = ").expect("it is a plan")..]);
    let texts = ["a: <172.28.0.9>", "b: <own>", "b: other: 0 [<172><28><0><9>]"];
    expect(folder.outcome(&["replay", "plan.toml", "--log", "info"]), 0, &texts.map(Prints));
}

#[test]
#[ignore = "night: it compiles a program in Go"]
fn the_resolver_of_go_finds_a_service() {
    let folder = Folder::new("");
    let source = r#"package main
        import ("fmt"; "net")
        func main() {
            _, targets, _ := net.LookupSRV("db", "tcp", "shop")
            for _, target := range targets {
                addresses, _ := net.LookupHost(target.Target)
                fmt.Println(target.Target, target.Port, addresses)
            }
            _, err := net.LookupHost("absent.shop")
            fmt.Println(err)
        }"#;
    folder.write("find.go", source);
    compile(&folder, GO, &["build", "-tags=netgo", "-o", "find", "find.go"]);
    let texts = ["db-1. 7 [10.0.0.1]", "db-2. 7 [10.0.0.2]", "no such host"];
    expect(folder.log(&with_script("/here/find", "srv = { '_db._tcp.shop' = 7 }"), ""), 0, &texts.map(Prints));
}

#[test]
fn a_long_write_arrives_in_pieces() {
    let folder = Folder::with_knobs("tcp-segment = '1448B'");
    folder.expect(&with_receiver("one-read"), "", 1, Quotes("half a message"));
    expect(folder.log(&with_receiver("to-the-end"), SLOW_LINK), 0, &[Prints("a long message is whole")]);
    Folder::new("").expect(&with_receiver("one-read"), "", 0, Passed(1));
    Folder::with_knobs("tcp-segment = '60000B'").expect(&with_receiver("one-read"), "", 0, Passed(1));
}

#[test]
fn a_slow_link_breaks_a_connection_between_two_pieces() {
    let folder = Folder::with_knobs("tcp-segment = '16B', tcp-breaks = '20%'");
    folder.expect(&with_receiver("to-the-end"), SLOW_LINK, 1, Quotes("half a message"));
    folder.expect(&with_receiver("to-the-end"), "", 0, Passed(1));
    expect(folder.log(&with_receiver("sound"), SLOW_LINK), 0, &[Prints("a long message is whole")]);
}

#[test]
fn a_datagram_arrives_twice() {
    Folder::with_knobs("udp-duplicates = '20%'").expect(&with_receiver("once"), "", 1, Quotes("counts twice"));
    Folder::new("").expect(&with_receiver("once"), "", 0, Passed(1));
}

#[test]
fn random_plans_have_pieces_and_duplicates_unless_the_file_forbids_them() {
    let knobs = |keys: &str| {
        let folder = Folder::new(&format!("{}{keys}", with_receiver("sound")));
        let plan = |seed: u64| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]).1;
        let plans: String = (1..=20).map(plan).collect();
        ["tcp-segment", "tcp-breaks", "udp-duplicates"].map(|knob| plans.contains(knob))
    };
    assert_eq!(knobs("without = ['aimed-faults']"), [true; 3]);
    assert_eq!(knobs("without = ['aimed-faults', 'duplicates']\nfaults = ['slow-link']"), [true, false, false]);
    assert_eq!(knobs("without = ['aimed-faults', 'split-writes']"), [false, false, true]);
}
