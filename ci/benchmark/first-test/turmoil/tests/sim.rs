//! The first test of the guide, on this peer.

use std::time::Duration;

/// Three clients write and read their own keys, and the server restarts once.
#[test]
fn simulate() {
    let mut sim = turmoil::Builder::new().rng_seed(1).simulation_duration(Duration::from_secs(60)).build();
    sim.host("server", kv::serve);
    for key in 0..3 {
        sim.client(format!("client-{key}"), async move {
            for value in 0..10 {
                if kv::ask(format!("{key}={value}")).await.is_ok()
                    && let Ok(Some(read)) = kv::ask(format!("{key}")).await
                {
                    assert!(read <= value);
                }
            }
            Ok(())
        });
    }
    while sim.elapsed() < Duration::from_secs(1) && !sim.step().unwrap() {}
    sim.bounce("server");
    sim.run().unwrap();
}
