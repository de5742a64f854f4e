//! Operations that take one request with ClickHouse Keeper's extensions, and fall back to standard
//! requests without them.

use super::{Client, NodeOptions, Request};
use crate::core::call::ReplyReader;
use crate::core::keeper::{self, Child, ChildFilter, Extended};
use crate::{ClientError, ErrorCode, OpCode, Stat, Zxid};

/// How many children a fallback reads at a time.
const PIPELINE_DEPTH: usize = 256;

/// Operations that use ClickHouse Keeper's extensions where the server has them
/// (`keeperExtensions=true`), and standard requests elsewhere.
///
/// Unlike other requests, they are sent when they are awaited. The first one on each connection
/// also reads the server's feature flags. All are cancel safe, and fail with the errors that
/// [`Request`] lists.
///
/// ```no_run
/// use oxkeeper_client::{ChildFilter, Client, CreateMode};
///
/// # async fn example(client: Client) -> Result<(), oxkeeper_client::ClientError> {
/// client.create_if_not_exists("/workers", "", CreateMode::Persistent).await?;
/// let (workers, _) = client.children_with_data("/workers", ChildFilter::Ephemeral).await?;
/// for worker in workers {
///     println!("{}: {}", worker.name, String::from_utf8_lossy(&worker.data));
/// }
/// # Ok(())
/// # }
/// ```
impl Client {
    /// Returns the names of the children that pass `filter`, unsorted, and the node's stat. Fails
    /// with `NoNode`, or with `NoAuth` if a filter is set and any child is unreadable.
    ///
    /// The fallback is not atomic: it lists the children, reads each of them, and leaves out those
    /// deleted meanwhile.
    pub async fn children_filtered(
        &self,
        path: &str,
        filter: ChildFilter,
    ) -> Result<(Vec<String>, Stat), ClientError> {
        if filter == ChildFilter::All {
            return self.children(path).await;
        }

        if let Some(list) = self
            .try_list(keeper::filtered_list(&self.checked(path)?, filter, false))
            .await?
        {
            return Ok(list);
        }

        let (children, stat) = self.read_children(path, |child| self.exists(child)).await?;
        let admitted = children
            .into_iter()
            .filter(|(_, stat)| stat.is_some_and(|stat| filter.admits(&stat)));
        Ok((admitted.map(|(name, _)| name).collect(), stat))
    }

    /// Like [`Client::children_filtered`], with each child's data and stat. It needs READ on all
    /// children.
    pub async fn children_with_data(
        &self,
        path: &str,
        filter: ChildFilter,
    ) -> Result<(Vec<Child>, Stat), ClientError> {
        if let Some(list) = self
            .try_list(keeper::list_with_data(&self.checked(path)?, filter, false))
            .await?
        {
            return Ok(list);
        }

        let (children, stat) = self.read_children(path, |child| self.get(child)).await?;
        let children = children
            .into_iter()
            .map(|(name, (data, stat))| Child { name, data, stat });
        Ok((
            children
                .filter(|child| filter.admits(&child.stat))
                .collect(),
            stat,
        ))
    }

    /// Creates a node unless it exists. An existing node keeps its data, ACL and owner. Fails like
    /// [`Client::create`], and with `BadArguments` for a sequential mode.
    pub async fn create_if_not_exists(
        &self,
        path: &str,
        data: impl AsRef<[u8]>,
        options: impl Into<NodeOptions>,
    ) -> Result<(), ClientError> {
        let options = options.into();
        let full = self.checked(path)?;
        if options.mode.is_sequential() {
            let code = ErrorCode::BadArguments.number();
            return Err(ClientError::Server {
                code,
                op: OpCode::Create,
                path: full.into_owned(),
                zxid: Zxid::ZERO,
            });
        }

        // The extension has no field for a TTL.
        if options.ttl.is_none() {
            let call =
                keeper::create_if_not_exists(&full, data.as_ref(), &options.acl, options.mode);
            if self.try_extended(call).await?.is_some() {
                return Ok(());
            }
        }

        match self.create(path, data, options).await {
            Err(error) if !error.is(ErrorCode::NodeExists) => Err(error),
            _ => Ok(()),
        }
    }

    /// `None` if the connection lacks the extension.
    async fn try_extended<T>(
        &self,
        (extended, reader): (Extended, ReplyReader<T>),
    ) -> Result<Option<T>, ClientError> {
        if self.shared().lock().session.keeper_flags().is_none() {
            match self.call(keeper::read_flags()).await {
                Ok(_) | Err(ClientError::Server { .. } | ClientError::ConnectionLost { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        let Some(sent) = self.shared().submit_extended(extended)? else {
            return Ok(None);
        };
        Request::sent(self.shared(), sent, reader, &self.chroot, |_, value| value)
            .await
            .map(Some)
    }

    /// Also `None` if the list is too large for one response.
    async fn try_list<T>(
        &self,
        call: (Extended, ReplyReader<T>),
    ) -> Result<Option<T>, ClientError> {
        match self.try_extended(call).await {
            Err(error) if error.is(ErrorCode::BadArguments) => Ok(None),
            result => result,
        }
    }

    async fn read_children<T>(
        &self,
        path: &str,
        read: impl Fn(&str) -> Request<T>,
    ) -> Result<(Vec<(String, T)>, Stat), ClientError> {
        let (names, stat) = self.children(path).await?;
        let parent = path.trim_end_matches('/');

        let mut children = Vec::with_capacity(names.len());
        for batch in names.chunks(PIPELINE_DEPTH) {
            let requests: Vec<Request<T>> = batch
                .iter()
                .map(|name| read(&format!("{parent}/{name}")))
                .collect();
            for (name, request) in batch.iter().zip(requests) {
                match request.await {
                    Ok(value) => children.push((name.clone(), value)),
                    Err(error) if error.is(ErrorCode::NoNode) => {}
                    Err(error) => return Err(error),
                }
            }
        }

        Ok((children, stat))
    }
}
