//! Only the holders of the cluster's key get in. Each stranger trusts the cluster, so any refusal is the member's.

use quinn::{ClientConfig, ConnectionError, Endpoint};

use crate::endpoint::{Credentials, PACKET_SIZE_MAX, Result, SERVER_NAME, bind};
use crate::start;

/// Checks that a member ends the stranger's handshake with a TLS alert, and that the stranger cannot join.
async fn assert_refused(cluster: &Credentials, stranger: Endpoint) -> Result<()> {
    let ada = start("ada", bind(cluster, cluster.roots()?)?)?;
    // In TLS 1.3, the client finishes its handshake before the server has checked the client's certificate.
    let error = match stranger.connect(ada.local_addr(), SERVER_NAME)?.await {
        Ok(connection) => connection.closed().await,
        Err(error) => error,
    };
    let ConnectionError::ConnectionClosed(close) = &error else { panic!("{error}") };
    assert!((0x100..0x200).contains(&u64::from(close.error_code)), "not a TLS alert: {error}");
    assert!(start("eve", stranger)?.join(&[ada.local_addr()]).await.is_err());
    assert_eq!(ada.call(|node, _| node.live_members()), 1);
    Ok(())
}

#[tokio::test]
async fn a_client_with_the_certificate_joins() -> Result<()> {
    let cluster = Credentials::generate()?;
    let ada = start("ada", bind(&cluster, cluster.roots()?)?)?;
    let endpoint = bind(&cluster, cluster.roots()?)?;
    let connection = endpoint.connect(ada.local_addr(), SERVER_NAME)?.await?;
    assert!(connection.max_datagram_size() >= Some(PACKET_SIZE_MAX));
    let bob = start("bob", endpoint)?;
    bob.join(&[ada.local_addr()]).await?;
    assert_eq!(bob.call(|node, _| node.live_members()), 2);
    Ok(())
}

#[tokio::test]
async fn a_client_without_a_certificate_is_refused() -> Result<()> {
    let cluster = Credentials::generate()?;
    let mut stranger = Endpoint::client("127.0.0.1:0".parse()?)?;
    stranger.set_default_client_config(ClientConfig::with_root_certificates(cluster.roots()?)?);
    assert_refused(&cluster, stranger).await
}

#[tokio::test]
async fn a_client_with_another_certificate_is_refused() -> Result<()> {
    let cluster = Credentials::generate()?;
    assert_refused(&cluster, bind(&Credentials::generate()?, cluster.roots()?)?).await
}

#[tokio::test]
async fn a_seed_with_another_certificate_is_not_joined() -> Result<()> {
    let cluster = Credentials::generate()?;
    let ada = start("ada", bind(&cluster, cluster.roots()?)?)?;
    let eve = start("eve", bind(&Credentials::generate()?, cluster.roots()?)?)?;
    assert!(ada.join(&[eve.local_addr()]).await.is_err());
    assert_eq!([ada, eve].map(|member| member.call(|node, _| node.live_members())), [1, 1]);
    Ok(())
}
