//! Runs the protocol on turmoil. Its cost grows with the number of ticks, so each message takes exactly one tick.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use ping_pong::{CLIENTS, LATENCY, Link, Message, SERVERS, WORK};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream, UdpSocket};

const PORT: u16 = 1000;

fn main() {
    ping_pong::run_seeds(run_seed);
}

fn run_seed(transport: &'static str, seed: u64) {
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(LATENCY.start)
        .max_message_latency(LATENCY.end)
        .simulation_duration(Duration::from_secs(3600))
        .build();
    for name in SERVERS {
        sim.host(name, move || server(transport));
    }
    for &name in &CLIENTS[..WORK.clients as usize] {
        match transport {
            "tcp" => sim.client(name, client(async |to| TcpStream::connect(to).await.map(Tcp))),
            _ => sim.client(name, client(async |to| Ok(Udp(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?, to)))),
        }
    }
    sim.run().unwrap();
    let ticks_max = 2 * WORK.trips.div_ceil(SERVERS.len() as u64) + 10;
    assert!(sim.elapsed().as_millis() <= ticks_max.into(), "idle ticks: {:?}", sim.elapsed());
}

async fn server(transport: &str) -> turmoil::Result {
    match transport {
        "tcp" => {
            let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
            loop {
                let mut link = Tcp(listener.accept().await?.0);
                tokio::task::spawn_local(async move {
                    let mut request = [0; 64];
                    while link.0.read_exact(&mut request).await.is_ok() {
                        link.put(&ping_pong::reply(&request)).await;
                    }
                });
            }
        }
        "udp" => {
            let (socket, mut request) = (UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?, [0; 64]);
            loop {
                let (length, from) = socket.recv_from(&mut request).await?;
                socket.send_to(&ping_pong::reply(&request[..length]), from).await?;
            }
        }
        other => panic!("there is no transport {other}"),
    }
}

async fn client<L: Link>(connect: impl AsyncFn(SocketAddr) -> std::io::Result<L>) -> turmoil::Result {
    let mut links = Vec::new();
    for server in SERVERS {
        links.push(connect((turmoil::lookup(server), PORT).into()).await?);
    }
    ping_pong::client(links, |_| {}).await;
    Ok(())
}

struct Tcp(TcpStream);

impl Link for Tcp {
    async fn put(&mut self, message: &Message) {
        self.0.write_all(message).await.unwrap();
    }

    async fn get(&mut self) -> Message {
        let mut message = [0; 64];
        self.0.read_exact(&mut message).await.unwrap();
        message
    }
}

struct Udp(UdpSocket, SocketAddr);

impl Link for Udp {
    async fn put(&mut self, message: &Message) {
        self.0.send_to(message, self.1).await.unwrap();
    }

    async fn get(&mut self) -> Message {
        let mut message = [0; 64];
        assert_eq!(self.0.recv_from(&mut message).await.unwrap().0, 64);
        message
    }
}
