//! Runs the protocol on plain madsim. All runs share one thread, which is cheaper than `#[madsim::test]`.

use std::{net::SocketAddr, time::Duration};

use madsim::{
    Config,
    net::{Endpoint, Receiver, Sender, TcpListener, TcpStream},
    runtime::Runtime,
    time::sleep,
};
use ping_pong::{CLIENTS, LATENCY, Link, Message, SERVERS, WORK};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

fn address(host: usize) -> SocketAddr {
    ([10, 0, 0, 1 + host as u8], 1000).into()
}

fn main() {
    ping_pong::run_seeds(run_seed);
}

fn run_seed(transport: &'static str, seed: u64) {
    let mut config = Config::default();
    config.net.send_latency = LATENCY;
    let runtime = Runtime::with_seed_and_config(seed, config);
    let node = |host: usize, name: &str| runtime.create_node().name(name).ip(address(host).ip()).build();
    for (host, name) in SERVERS.iter().enumerate() {
        node(host, name).spawn(server(transport, address(host)));
    }
    let mut clients = Vec::new();
    for (index, name) in CLIENTS[..WORK.clients as usize].iter().enumerate() {
        let node = node(SERVERS.len() + index, name);
        let any = SocketAddr::from(([0, 0, 0, 0], 0));
        clients.push(match transport {
            "tcp" => node.spawn(client(|to| async move { TcpStream::connect(to).await.map(Tcp) })),
            "datagrams" => node.spawn(client(move |to| async move { Ok(Datagrams(Endpoint::bind(any).await?, to)) })),
            _ => node.spawn(client(move |to| async move {
                let (sender, receiver) = Endpoint::bind(any).await?.connect1(to).await?;
                Ok(Channels(sender, receiver))
            })),
        });
    }
    runtime.block_on(async move {
        for client in clients {
            client.await.unwrap();
        }
        // madsim does not free tasks that still run.
        for name in SERVERS {
            madsim::runtime::Handle::current().kill(name);
        }
        sleep(Duration::from_millis(1)).await;
    });
}

async fn server(transport: &str, address: SocketAddr) {
    match transport {
        "tcp" => {
            let listener = TcpListener::bind(address).await.unwrap();
            loop {
                let mut link = Tcp(listener.accept().await.unwrap().0);
                madsim::task::spawn(async move {
                    let mut request = [0; 64];
                    while link.0.read_exact(&mut request).await.is_ok() {
                        link.put(&ping_pong::reply(&request)).await;
                    }
                });
            }
        }
        "datagrams" => {
            let (endpoint, mut request) = (Endpoint::bind(address).await.unwrap(), [0; 64]);
            loop {
                let (length, from) = endpoint.recv_from(0, &mut request).await.unwrap();
                endpoint.send_to(from, 0, &ping_pong::reply(&request[..length])).await.unwrap();
            }
        }
        "channels" => {
            let endpoint = Endpoint::bind(address).await.unwrap();
            loop {
                let (sender, receiver, _) = endpoint.accept1().await.unwrap();
                madsim::task::spawn(async move {
                    let mut link = Channels(sender, receiver);
                    while let Ok(request) = link.1.recv().await {
                        link.put(&ping_pong::reply(&*request.downcast::<Message>().unwrap())).await;
                    }
                });
            }
        }
        other => panic!("there is no transport {other}"),
    }
}

async fn client<L: Link, F: Future<Output = std::io::Result<L>>>(connect: impl Fn(SocketAddr) -> F) {
    let mut links = Vec::new();
    while links.len() < SERVERS.len() {
        match connect(address(links.len())).await {
            Ok(link) => links.push(link),
            Err(_) => sleep(Duration::from_millis(1)).await,
        }
    }
    ping_pong::client(links, |_| {}).await;
}

struct Tcp(TcpStream);

impl Link for Tcp {
    async fn put(&mut self, message: &Message) {
        self.0.write_all(message).await.unwrap();
        self.0.flush().await.unwrap();
    }

    async fn get(&mut self) -> Message {
        let mut message = [0; 64];
        self.0.read_exact(&mut message).await.unwrap();
        message
    }
}

struct Datagrams(Endpoint, SocketAddr);

impl Link for Datagrams {
    async fn put(&mut self, message: &Message) {
        self.0.send_to(self.1, 0, message).await.unwrap();
    }

    async fn get(&mut self) -> Message {
        let mut message = [0; 64];
        assert_eq!(self.0.recv_from(0, &mut message).await.unwrap().0, 64);
        message
    }
}

/// The channels of `connect1`, which madsim's documentation hides. They pass values, not bytes.
struct Channels(Sender, Receiver);

impl Link for Channels {
    async fn put(&mut self, message: &Message) {
        self.0.send(Box::new(*message)).await.unwrap();
    }

    async fn get(&mut self) -> Message {
        *self.1.recv().await.unwrap().downcast().unwrap()
    }
}
