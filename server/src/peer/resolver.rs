//! Resolves host names. A lookup can block for a long time, so it runs on its own thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use base::io::Address;
use runtime::executor::sleep;

/// How often a core polls for the result of a DNS lookup. The lookup thread does not wake the core, because the core
/// may have stopped by then.
const LOOK_EVERY: Duration = Duration::from_millis(5);

type LookupResult = io::Result<Vec<SocketAddr>>;

/// The DNS lookups in flight. Repeated connection attempts to the same host share one lookup.
#[derive(Clone, Debug, Default)]
pub(super) struct HostResolver(Rc<RefCell<BTreeMap<Address, Receiver<LookupResult>>>>);

impl HostResolver {
    /// Returns a host's addresses, in the order in which they should be tried.
    pub(super) async fn look_up(&self, host: &Address) -> LookupResult {
        if let Ok(ip) = host.host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, host.port)]);
        }
        loop {
            let asked = self.0.borrow_mut().remove(host);
            let answer = match asked {
                Some(answer) => answer,
                None => ask(host.clone())?,
            };
            match answer.try_recv() {
                Ok(found) => return found,
                Err(TryRecvError::Disconnected) => return Err(io::ErrorKind::NotFound.into()),
                Err(TryRecvError::Empty) => {
                    self.0.borrow_mut().insert(host.clone(), answer);
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

fn ask(host: Address) -> io::Result<Receiver<LookupResult>> {
    let (tells, told) = channel();
    let asks = move || {
        let found = (host.host.as_str(), host.port).to_socket_addrs().map(Iterator::collect);
        let _ = tells.send(found);
    };
    std::thread::Builder::new().name("host-names".to_owned()).spawn(asks)?;
    Ok(told)
}
