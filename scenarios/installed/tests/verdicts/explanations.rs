//! A failure names what its power loss had to lose, and its page shows the operations on its key.

use serde_json::Value;

use crate::folder::Folder;

const POWER_LOSS: &str = "{ at = '2.5s', do = 'power-loss', node = 'db', disk = 'posix' }";

fn system(switch: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[client]\nwrite = './keeper set db $KEY $VALUE'\n\
         read = './keeper get db $KEY'\nkeys = 8\nevery = '100ms'\n[run]\ntime = '3s'\n"
    )
}

#[test]
fn a_lost_write_names_the_change_of_the_file_that_had_to_be_lost() {
    let (status, text) = Folder::new("").explain(&system("lazy"), POWER_LOSS);
    assert_eq!(status, 1, "{text}");
    for wanted in
        ["unsynced writes on db whose loss at 2.500s reproduces this (1 of", "of /log", "that shows the failure: ext4"]
    {
        assert!(text.contains(wanted), "`{wanted}` is missing: {text}");
    }
}

#[test]
fn a_failure_of_every_restart_blames_no_disk() {
    let (status, text) = Folder::new("").explain(&system("loses"), POWER_LOSS);
    assert!(status == 1 && text.contains("no disk has to lose anything"), "{text}");
}

#[test]
fn the_page_shows_the_operations_on_the_key_with_their_questions_and_messages() {
    let folder = Folder::new("");
    folder.write_plan(&system("loses"), "{ at = '2.5s', do = 'kill', node = 'db', down = '100ms' }");
    let (status, sentence) = folder.run(&["report", "plan.toml"]);
    assert_eq!(status, 0, "{sentence}");
    let key = sentence.split('"').nth(1).expect("the sentence names the key");
    let page = std::fs::read_to_string(folder.path("plan.html")).expect("the page was written");
    let shown_first = |list: &str| -> Vec<String> {
        let (_, rest) = page.split_once(&format!("\"{list}\":")).expect("the page has its data");
        let list = serde_json::Deserializer::from_str(rest).into_iter::<Vec<Value>>().next();
        let list = list.expect("a list follows").expect("it is JSON").into_iter();
        list.filter(|item| item["matters"] == true).filter_map(|item| Some(item["text"].as_str()?.to_owned())).collect()
    };
    let moments = shown_first("moments");
    let answers: Vec<&String> = moments.iter().filter(|text| text.contains("gets ")).collect();
    assert!(answers.iter().any(|text| text.starts_with("writes ")), "{moments:#?}");
    assert!(answers.iter().all(|text| text.contains(&format!("\"{key}\", and gets "))), "{key}: {moments:#?}");
    let messages = shown_first("messages");
    let requests: Vec<&String> = messages.iter().filter(|text| text.contains("et\\t")).collect();
    assert!(requests.iter().any(|text| text.contains("set\\t")), "{messages:#?}");
    assert!(requests.iter().all(|text| text.contains(&format!("et\\t{key}"))), "{key}: {messages:#?}");
}
