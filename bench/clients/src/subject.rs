//! The interface that the workloads need, for both clients.

use oxkeeper_client::{OneShotWatch, WatchStream, Watched};
use std::future::Future;

/// A client under test. A request is queued when the call returns; its future only delivers the
/// response.
pub trait Subject: Send + Sync + Sized + 'static {
    const NAME: &'static str;
    type OneShot: Send;
    type Stream: Send;

    fn connect(servers: &str) -> impl Future<Output = Self> + Send;
    fn get(&self, path: &str) -> impl Future<Output = ()> + Send;
    fn set(&self, path: &str, data: &[u8]) -> impl Future<Output = ()> + Send;

    /// A read that sets a one-time watch.
    fn get_and_watch(&self, path: &str) -> impl Future<Output = Self::OneShot> + Send;
    fn fired(watch: Self::OneShot) -> impl Future<Output = ()> + Send;

    /// A persistent recursive watch.
    fn stream(&self, path: &str) -> impl Future<Output = Self::Stream> + Send;

    /// The next event. A gap is a failure, because the connection stays open and the reader keeps
    /// up.
    fn next(stream: &mut Self::Stream) -> impl Future<Output = ()> + Send;
}

pub type Ours = oxkeeper_client::Client;
pub type Other = zookeeper_client::Client;

impl Subject for Ours {
    const NAME: &'static str = "oxkeeper-client";
    type OneShot = OneShotWatch;
    type Stream = WatchStream;

    async fn connect(servers: &str) -> Ours {
        Ours::connect(servers).await.expect("a session")
    }

    fn get(&self, path: &str) -> impl Future<Output = ()> + Send {
        let answer = Ours::get(self, path);
        async { drop(answer.await.expect("get")) }
    }

    fn set(&self, path: &str, data: &[u8]) -> impl Future<Output = ()> + Send {
        let answer = Ours::set(self, path, data, -1);
        async {
            let _ = answer.await.expect("set");
        }
    }

    #[expect(clippy::async_yields_async, reason = "the watch is awaited later")]
    fn get_and_watch(&self, path: &str) -> impl Future<Output = OneShotWatch> + Send {
        let answer = Ours::get_and_watch(self, path);
        async { answer.await.expect("get with a watch").1 }
    }

    async fn fired(watch: OneShotWatch) {
        watch.await.expect("an event");
    }

    async fn stream(&self, path: &str) -> WatchStream {
        self.watch(path).recursive().await.expect("a stream")
    }

    async fn next(stream: &mut WatchStream) {
        match stream.next().await {
            Some(Watched::Event(_)) => {}
            other => panic!("{other:?} in the place of an event"),
        }
    }
}

impl Subject for Other {
    const NAME: &'static str = "zookeeper-client";
    type OneShot = zookeeper_client::OneshotWatcher;
    type Stream = zookeeper_client::PersistentWatcher;

    async fn connect(servers: &str) -> Other {
        Other::connect(servers).await.expect("a session")
    }

    fn get(&self, path: &str) -> impl Future<Output = ()> + Send {
        let answer = self.get_data(path);
        async { drop(answer.await.expect("get")) }
    }

    fn set(&self, path: &str, data: &[u8]) -> impl Future<Output = ()> + Send {
        let answer = self.set_data(path, data, None);
        async {
            let _ = answer.await.expect("set");
        }
    }

    fn get_and_watch(&self, path: &str) -> impl Future<Output = Self::OneShot> + Send {
        let answer = self.get_and_watch_data(path);
        async { answer.await.expect("get with a watch").2 }
    }

    async fn fired(watch: Self::OneShot) {
        watch.changed().await;
    }

    async fn stream(&self, path: &str) -> Self::Stream {
        self.watch(path, zookeeper_client::AddWatchMode::PersistentRecursive)
            .await
            .expect("a stream")
    }

    async fn next(stream: &mut Self::Stream) {
        stream.changed().await;
    }
}
