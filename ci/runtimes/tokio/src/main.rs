//! A key-value server with the default settings of tokio and rustls. Each request passes through a TLS connection from
//! its port 8080 to its port 8443.

use std::{error::Error, sync::Arc};

use tokio::{
    fs,
    io::{self, AsyncBufReadExt, AsyncWriteExt, BufStream},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector,
    rustls::{ClientConfig, RootCertStore, ServerConfig, pki_types::PrivatePkcs8KeyDer},
};

type Result = std::result::Result<(), Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result {
    let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let certificate = identity.cert.der().clone();
    let server = ServerConfig::builder().with_no_client_auth().with_single_cert(vec![certificate.clone()], key.into())?;
    let mut roots = RootCertStore::empty();
    roots.add(certificate)?;
    let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let (acceptor, connector) = (TlsAcceptor::from(Arc::new(server)), TlsConnector::from(Arc::new(client)));

    let encrypted = TcpListener::bind("127.0.0.1:8443").await?;
    let plain = TcpListener::bind("0.0.0.0:8080").await?;
    loop {
        tokio::select! {
            accepted = encrypted.accept() => tokio::spawn(serve(acceptor.clone(), accepted?.0)),
            accepted = plain.accept() => tokio::spawn(forward(connector.clone(), accepted?.0)),
        };
    }
}

async fn forward(connector: TlsConnector, mut stream: TcpStream) -> Result {
    let inner = TcpStream::connect("127.0.0.1:8443").await?;
    let mut inner = connector.connect("localhost".try_into()?, inner).await?;
    io::copy_bidirectional(&mut stream, &mut inner).await?;
    Ok(())
}

async fn serve(acceptor: TlsAcceptor, stream: TcpStream) -> Result {
    let mut stream = BufStream::new(acceptor.accept(stream).await?);
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        if stream.read_line(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let mut parts = request.split(' ').nth(1).ok_or("the request has no path")?.split('/').skip(1);
    let key = parts.next().ok_or("the path has no key")?;
    if let Some(value) = parts.next() {
        let new = format!("new-{}", tokio::task::id());
        fs::write(&new, value).await?;
        fs::rename(new, key).await?;
    }
    let body = if fs::try_exists(key).await? { fs::read_to_string(key).await? } else { String::new() };
    stream.write_all(format!("HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).await?;
    Ok(stream.shutdown().await?)
}
