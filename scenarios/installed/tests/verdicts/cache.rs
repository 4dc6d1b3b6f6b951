//! The disks of `once` and recording runs are made once, and again if one of their inputs changes.

use crate::image::{self, expect};

#[test]
fn once_in_an_image_sees_the_machines_of_its_own_plan() {
    let folder = image::folder(&[]);
    let system = r#"
        [node.db]
        image = "target/db.tar"
        entrypoint = []
        count = [1, 3]
        once = "while read address name; do case $name in db-*) echo $name;; esac; done < /etc/hosts > peers"
        command = '[ "$(echo $(cat peers))" = "$NODES" ] || echo wrong peers; exec sleep 1000'
        [run]
        time = "1s"
        alarms = ["wrong peers"]
        faults = []
    "#;
    folder.write("system.toml", system);
    let counts = |seed: u64| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]).1.contains("count = 3");
    assert!((2..=4).any(|seed| counts(seed) != counts(1)), "the seeds need different counts");
    expect(folder.run(&["run", "system.toml", "--seeds", "1..4", "--jobs", "1"]), 0, &["4 pass"]);
}
