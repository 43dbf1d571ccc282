//! Blocking queries: requests that wait until the index of their resource changes.
//!
//! Hundreds of clients may wait for the same service. A change wakes only the clients with a changed index, in turn.
//! Clients with the same request share an answer that is built once, unless their tokens show them different services.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use kv_catalog::Catalog;
use kv_common::blocking::{WakeQueue, Watch, Watchers};
use tokio::sync::{OnceCell, watch};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{sleep, timeout};

use kv_common::http_error::HttpError;

use super::view::View;
use super::visibility::Visibility;

/// Delay for collecting changes before clients are woken. Otherwise each change of a burst would cause an answer to
/// every client.
const BURST_PAUSE: Duration = Duration::from_millis(10);
/// Maximum wait of a request with a higher index than this node's. Such an index comes from a node that is ahead for a
/// moment, or from before a restart. An immediate answer would cause a busy loop in a client that asks several nodes in
/// turn.
const AHEAD_WAIT_MAX: Duration = Duration::from_secs(1);
/// Maximum length of an answer that is sent at once, without a turn.
const SHORT_ANSWER_LEN_MAX: usize = 16 << 10;
/// Maximum size of all cached answers, in bytes.
const CACHE_LEN_MAX: usize = 16 << 20;
/// Approximate size of a cache entry beside its texts, in bytes.
const ENTRY_LEN: usize = 100;

/// Resource that a client waits for: a view, and its argument.
type Resource = (View, String);

/// An answer that is built once, for all requests that wait for it.
type SharedAnswer = Arc<OnceCell<Bytes>>;

/// Waiting requests, and the shared answers.
#[derive(Debug)]
pub(in crate::node::http) struct BlockingQueries {
    watchers: Watchers<Resource, ()>,
    /// Set once a task [follows](Self::follow_catalog) the catalog. The first request that waits starts it.
    is_following: OnceLock<()>,
    turns: WakeQueue,
    cache: Mutex<AnswerCache>,
}

/// Cached answers from the same catalog.
#[derive(Debug, Default)]
struct AnswerCache {
    /// Generation of the catalog.
    generation: u64,
    /// Size of all entries, in bytes.
    len: usize,
    /// Answers by the [id](Visibility::id) of their rules and by their request. Each entry keeps its rules alive, so
    /// that other rules cannot get the same id.
    by_request: BTreeMap<(usize, String), (Visibility, SharedAnswer)>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl BlockingQueries {
    /// Must be called in the runtime that answers the requests.
    pub(super) fn new() -> Self {
        Self {
            watchers: Watchers::default(),
            is_following: OnceLock::new(),
            turns: WakeQueue::new(),
            cache: Mutex::default(),
        }
    }

    /// Returns when the index of a resource is greater than `seen`, or after the timeout.
    pub(super) async fn wait(
        self: &Arc<Self>,
        catalog: &watch::Receiver<Arc<Catalog>>,
        view: View,
        argument: &str,
        seen: u64,
        max_wait: Duration,
    ) {
        let current = view.index(&catalog.borrow(), argument);
        if current > seen {
            return;
        }
        let max_wait = if current < seen { max_wait.min(AHEAD_WAIT_MAX) } else { max_wait };
        if self.is_following.set(()).is_ok() {
            tokio::spawn(Arc::clone(self).follow_catalog(catalog.clone()));
        }
        let resource = (view, argument.to_owned());
        if let Some(Watch { change, .. }) = self.watchers.watch(&resource, seen) {
            // After a timeout, or when the node ends, the client gets the same answer again.
            let _ = timeout(max_wait, change).await;
        }
    }

    /// Waits for a turn to send, if the answer is long.
    pub(super) async fn take_turn(&self, answer: &Bytes) {
        if answer.len() > SHORT_ANSWER_LEN_MAX {
            self.turns.next().await;
        }
    }

    /// Wakes requests whose index has changed. Returns when the node ends.
    async fn follow_catalog(self: Arc<Self>, mut catalog: watch::Receiver<Arc<Catalog>>) {
        while catalog.changed().await.is_ok() {
            let present = Arc::clone(&catalog.borrow_and_update());
            for resource in self.watchers.topics() {
                let (view, argument) = &resource;
                let index = view.index(&present, argument);
                self.watchers.notify(&resource, index, &(), &self.turns).await;
            }
            sleep(BURST_PAUSE).await;
        }
        self.watchers.topics().iter().for_each(|resource| self.watchers.close(resource));
    }

    /// Returns the answer to a request, from the cache or newly built. `generation` identifies the catalog behind the
    /// answer, and `visibility` the rules by which `build` filters.
    pub(super) async fn cached_answer(
        &self,
        generation: u64,
        visibility: Visibility,
        request: String,
        build: impl FnOnce() -> Result<Bytes, HttpError> + Send + 'static,
    ) -> Result<Bytes, HttpError> {
        let answer = lock(&self.cache).find(generation, visibility, request);
        let build = async {
            let built = build_aside(build).await?;
            lock(&self.cache).add_len(built.len());
            Ok(built)
        };
        answer.get_or_try_init(|| build).await.cloned()
    }
}

/// Builds an answer on another thread: for a thousand services that takes long enough to delay other requests.
pub(super) async fn build_aside(
    build: impl FnOnce() -> Result<Bytes, HttpError> + Send + 'static,
) -> Result<Bytes, HttpError> {
    let failed =
        |error: JoinError| HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
    spawn_blocking(build).await.map_err(failed)?
}

impl AnswerCache {
    /// Returns the cell of an answer, which is empty until the answer is built.
    fn find(&mut self, generation: u64, visibility: Visibility, request: String) -> SharedAnswer {
        if generation > self.generation {
            *self = Self { generation, ..Self::default() };
        }
        if generation < self.generation {
            return Arc::default();
        }
        let key = (visibility.id(), request);
        if !self.by_request.contains_key(&key) {
            self.add_len(key.1.len() + ENTRY_LEN);
        }
        Arc::clone(&self.by_request.entry(key).or_insert_with(|| (visibility, Arc::default())).1)
    }

    /// Adds the size of an entry. Clears a full cache.
    fn add_len(&mut self, len: usize) {
        self.len += len;
        if self.len > CACHE_LEN_MAX {
            // Requests that are being answered keep their answers.
            self.by_request.clear();
            self.len = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use kv_catalog::{CatalogBuilder, Host, Service};
    use tokio::task::yield_now;

    use super::*;

    /// A catalog builder with a node `a`, and the channel that publishes its catalogs.
    fn builder_with_node() -> (CatalogBuilder, watch::Sender<Arc<Catalog>>) {
        let mut builder = CatalogBuilder::default();
        builder.set_hosts([Host::member("a", [127, 0, 0, 1].into(), BTreeMap::new())]);
        let catalog = builder.publish().unwrap();
        (builder, watch::Sender::new(catalog))
    }

    fn set(
        builder: &mut CatalogBuilder,
        catalogs: &watch::Sender<Arc<Catalog>>,
        name: &str,
        port: u16,
    ) {
        let (id, name) = (name.to_owned(), name.to_owned());
        builder.set_service(
            "a",
            &id.clone(),
            Some(Service { id, name, port, ..Service::default() }),
        );
        catalogs.send_replace(builder.publish().unwrap());
    }

    #[tokio::test]
    async fn a_change_wakes_only_requests_for_the_changed_service() {
        let (mut builder, catalogs) = builder_with_node();
        set(&mut builder, &catalogs, "web", 1);
        set(&mut builder, &catalogs, "db", 1);
        let (queries, catalog) = (Arc::new(BlockingQueries::new()), catalogs.subscribe());
        let wait = |name: &'static str| {
            let (queries, catalog) = (Arc::clone(&queries), catalog.clone());
            let seen = View::Service.index(&catalog.borrow(), name);
            let long = Duration::from_secs(600);
            tokio::spawn(
                async move { queries.wait(&catalog, View::Service, name, seen, long).await },
            )
        };
        let web: Vec<_> = (0..100).map(|_| wait("web")).collect();
        let db = wait("db");
        yield_now().await;
        set(&mut builder, &catalogs, "web", 2);
        for web in web {
            web.await.unwrap();
        }
        assert!(!db.is_finished());
        assert_eq!(
            queries.watchers.topics(),
            [(View::Service, "db".to_owned())],
            "web is forgotten"
        );
        let old = Duration::from_secs(600);
        queries.wait(&catalog, View::Service, "web", 1, old).await;
        queries.wait(&catalog, View::Service, "web", 2, Duration::ZERO).await;
        let began = tokio::time::Instant::now();
        queries.wait(&catalog, View::Service, "web", u64::MAX, old).await;
        assert!(began.elapsed() >= AHEAD_WAIT_MAX, "an index from another node");
        drop(catalogs);
        db.await.unwrap();
    }

    #[tokio::test]
    async fn an_answer_is_built_once_for_each_catalog() {
        let (queries, built) = (BlockingQueries::new(), Arc::new(AtomicUsize::new(0)));
        let ask = async |catalog: u64, resource: &str, len: usize| {
            let count = Arc::clone(&built);
            let build = move || {
                count.fetch_add(1, Ordering::Relaxed);
                Ok(Bytes::from(vec![0; len]))
            };
            let answer = queries
                .cached_answer(catalog, Visibility::default(), resource.to_owned(), build)
                .await
                .unwrap();
            assert_eq!(answer.len(), len);
            built.load(Ordering::Relaxed)
        };
        assert_eq!([ask(1, "web", 5).await, ask(1, "web", 5).await], [1, 1]);
        assert_eq!([ask(1, "db", 6).await, ask(2, "web", 7).await], [2, 3]);
        assert_eq!(
            [ask(1, "web", 5).await, ask(2, "web", 7).await],
            [4, 4],
            "only answers from the latest catalog are cached"
        );
        let large = CACHE_LEN_MAX + 1;
        assert_eq!(
            [ask(2, "all", large).await, ask(2, "all", large).await],
            [5, 6],
            "too long for the cache"
        );
    }
}
