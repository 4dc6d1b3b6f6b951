//! The failpoints and defects of one node.
//!
//! Each site has a slot with its counters and its actions. A hit of an unset failpoint finds the
//! slot by the hash of the site's name, counts the hit and reads one flag. It takes no lock and
//! compares no strings.
//!
//! Each site has its own random stream, so the random choices of one site do not affect those of another. No lock is
//! held while an action runs or an observer is called.
//!
//! Code may also reach sites and defects that are not in the catalog of the node. They are always
//! off.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use crate::{Action, Actions, Catalog, Defect, DefectCount, Observer, SetError, Site, SiteCount, Text, Timer};

/// The argument of a `return`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arg(String);

impl Arg {
    /// The text in the parentheses; empty if there are none.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The text, parsed.
    pub fn parse<T: FromStr>(&self) -> Result<T, T::Err> {
        self.0.parse()
    }
}

/// The failpoints and defects of one node. Clones share them.
#[derive(Clone, Default)]
pub struct Points {
    board: Option<Arc<Board>>,
}

impl Points {
    /// An empty registry. No failpoint can be set and no hits are counted.
    pub const fn none() -> Self {
        Self { board: None }
    }

    /// The sites and defects of `catalog`, all off.
    ///
    /// `seed` starts the random streams, actions wait on `timer`, and `observer` is called when an
    /// action fires.
    ///
    /// # Panics
    /// If two sites or two defects have the same name.
    pub fn new(catalog: Catalog, seed: u64, timer: Arc<dyn Timer>, observer: Arc<dyn Observer>) -> Self {
        let sites = catalog.sites.iter().flat_map(|table| table.iter().copied());
        let sites = sites.map(|site| (site.key(), site.name(), SiteSlot::new(site, seed)));
        let defects = catalog.defects.iter().flat_map(|table| table.iter().copied());
        let defects = defects.map(|defect| (defect.key(), defect.id(), DefectSlot::new(defect)));
        Self {
            board: Some(Arc::new(Board { sites: Slots::new(sites), defects: Slots::new(defects), timer, observer })),
        }
    }

    /// Sets the actions of a failpoint. [`Actions`] describes the language.
    pub fn set(&self, site: &str, actions: &str) -> Result<(), SetError> {
        let actions = actions.parse::<Actions>()?;
        self.named(site)?.set(actions)
    }

    /// Turns a failpoint off. Tasks that are paused there continue.
    pub fn off(&self, site: &str) -> Result<(), SetError> {
        self.named(site)?.clear();
        Ok(())
    }

    /// Turns all failpoints off. Paused tasks continue. Defects stay as they are.
    pub fn all_off(&self) {
        for slot in self.board.iter().flat_map(|board| board.sites.iter()) {
            slot.clear();
        }
    }

    /// Turns a defect on.
    pub fn enable_defect(&self, defect: &'static Defect) -> Result<(), SetError> {
        self.enable_defect_id(defect.id())
    }

    /// Turns the defect with this id on.
    pub fn enable_defect_id(&self, id: &str) -> Result<(), SetError> {
        let slots = self.board.as_ref().map(|board| &board.defects);
        let slot = slots.and_then(|slots| slots.iter().find(|slot| slot.defect.id() == id));
        match slot {
            Some(slot) => {
                slot.enabled.store(true, Ordering::Release);
                Ok(())
            }
            None => Err(SetError::UnknownDefect {
                id: id.to_owned(),
                allowed: slots.into_iter().flat_map(|slots| slots.iter()).map(|slot| slot.defect.id()).collect(),
            }),
        }
    }

    /// How often each site was reached, in the order of the catalog.
    pub fn hits(&self) -> Vec<SiteCount> {
        self.board.iter().flat_map(|board| board.sites.iter()).map(SiteSlot::count).collect()
    }

    /// The failpoints that are set, in the order of the catalog.
    pub fn configured(&self) -> Vec<(&'static Site, Actions)> {
        let slots = self.board.iter().flat_map(|board| board.sites.iter());
        slots.filter_map(|slot| Some((slot.site, slot.rule.lock().actions.clone()?))).collect()
    }

    /// The defects that are on, with their counts, in the order of the catalog.
    pub fn enabled_defects(&self) -> Vec<DefectCount> {
        self.board.iter().flat_map(|board| board.defects.iter()).filter_map(DefectSlot::count).collect()
    }

    /// Called by [`point!`](crate::point). The call counts the hit and chooses the action; the
    /// result runs the action when it is awaited.
    pub fn hit(&self, site: &'static Site) -> Hit<'_> {
        let fired = self.board.as_deref().and_then(|board| {
            let slot = board.slot(site)?;
            Some((board, slot, slot.pass(&*board.observer)?))
        });
        Hit(fired.map(|(board, slot, fired)| Box::pin(board.carry_out(slot, fired)) as Effect<'_>))
    }

    /// Called by [`point_sync!`](crate::point_sync).
    pub fn hit_sync(&self, site: &'static Site) -> Option<Arg> {
        let board = self.board.as_ref()?;
        let slot = board.slot(site)?;
        let fired = slot.pass(&*board.observer)?;
        slot.effect(fired.action)
    }

    /// Called by [`mark!`](crate::mark). Counts the hit.
    pub fn reach(&self, mark: &'static Site) {
        if let Some(slot) = self.board.as_ref().and_then(|board| board.slot(mark)) {
            slot.hits.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// How often a site was reached.
    pub fn count(&self, site: &'static Site) -> u64 {
        let slot = self.board.as_ref().and_then(|board| board.slot(site));
        slot.map_or(0, |slot| slot.hits.load(Ordering::Relaxed))
    }

    /// Whether the failpoint is unset, so that a hit only counts.
    pub fn is_idle(&self, site: &'static Site) -> bool {
        let Some(board) = &self.board else { return true };
        board.slot(site).is_none_or(|slot| !slot.armed.load(Ordering::Acquire))
    }

    /// Called by [`defect!`](crate::defect). Whether `defect` is on and `condition` is true.
    pub fn defect_acts(&self, defect: &'static Defect, condition: impl FnOnce() -> bool) -> bool {
        let Some(board) = &self.board else { return false };
        let is_same = |slot: &DefectSlot| std::ptr::eq(slot.defect, defect) || slot.defect.id() == defect.id();
        let Some(slot) = board.defects.find(defect.key(), is_same) else { return false };
        if !slot.enabled.load(Ordering::Acquire) {
            return crate::watch::acts(defect, condition);
        }
        slot.reached.fetch_add(1, Ordering::Relaxed);
        let acts = condition();
        slot.acted.fetch_add(u64::from(acts), Ordering::Relaxed);
        acts
    }

    fn named(&self, name: &str) -> Result<&SiteSlot, SetError> {
        let slots = || self.board.iter().flat_map(|board| board.sites.iter()).filter(|slot| !slot.site.is_mark());
        slots().find(|slot| slot.site.name() == name).ok_or_else(|| SetError::UnknownSite {
            name: name.to_owned(),
            allowed: slots().map(|slot| slot.site.name()).collect(),
        })
    }
}

impl std::fmt::Debug for Points {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut map = out.debug_map();
        for (site, actions) in self.configured() {
            map.entry(&site.name(), &actions.to_string());
        }
        map.finish()
    }
}

struct Board {
    sites: Slots<SiteSlot>,
    defects: Slots<DefectSlot>,
    timer: Arc<dyn Timer>,
    observer: Arc<dyn Observer>,
}

impl Board {
    fn slot(&self, site: &'static Site) -> Option<&SiteSlot> {
        self.sites.find(site.key(), |slot| std::ptr::eq(slot.site, site) || slot.site.name() == site.name())
    }

    /// Runs an action in asynchronous code.
    async fn carry_out(&self, slot: &SiteSlot, fired: Fired) -> Option<Arg> {
        match fired {
            Fired { action: Action::Sleep(duration), .. } => self.timer.sleep(duration).await,
            Fired { action: Action::Delay(duration), .. } => self.timer.delay(duration).await,
            Fired { action: Action::Pause, version } => slot.pause(version).await,
            Fired { action: Action::Yield, .. } => yield_once().await,
            Fired { action, .. } => return slot.effect(action),
        }
        None
    }
}

type Effect<'a> = Pin<Box<dyn Future<Output = Option<Arg>> + Send + 'a>>;

/// Runs the action of a hit; see [`Points::hit`].
#[must_use = "the action of a failpoint runs only when this is awaited"]
pub struct Hit<'a>(Option<Effect<'a>>);

impl Future for Hit<'_> {
    type Output = Option<Arg>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Arg>> {
        match &mut self.0 {
            None => Poll::Ready(None),
            Some(effect) => effect.as_mut().poll(context),
        }
    }
}

/// Slots in the order of the catalog, with a hash index: open addressing, at most half full.
struct Slots<T> {
    slots: Vec<(u64, T)>,
    index: Vec<Option<usize>>,
}

impl<T> Slots<T> {
    fn new(entries: impl Iterator<Item = (u64, &'static str, T)>) -> Self {
        let (names, slots): (Vec<_>, Vec<_>) = entries.map(|(key, name, slot)| (name, (key, slot))).unzip();
        let mut index: Vec<Option<usize>> = vec![None; (slots.len() * 2).next_power_of_two()];
        let mask = index.len() - 1;
        for (number, ((key, _), &name)) in slots.iter().zip(&names).enumerate() {
            let mut at = *key as usize & mask;
            while let Some(other) = index[at] {
                assert!(names[other] != name, "two entries of the failpoint tables are called `{name}`; rename one");
                at = (at + 1) & mask;
            }
            index[at] = Some(number);
        }
        Self { slots, index }
    }

    fn find(&self, key: u64, same: impl Fn(&T) -> bool) -> Option<&T> {
        let mask = self.index.len() - 1;
        let mut at = key as usize & mask;
        while let Some(number) = self.index[at] {
            let (found, slot) = &self.slots[number];
            if *found == key && same(slot) {
                return Some(slot);
            }
            at = (at + 1) & mask;
        }
        None
    }

    fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().map(|(_, slot)| slot)
    }
}

struct SiteSlot {
    site: &'static Site,
    hits: AtomicU64,
    fired: AtomicU64,
    /// Whether `rule` has actions. It is read without the lock.
    armed: AtomicBool,
    rule: Mutex<FailPoint>,
}

struct FailPoint {
    actions: Option<Actions>,
    /// How often each term was reached and fired.
    progress: Vec<Progress>,
    /// Grows with each change of the actions. A paused task continues when the version changes.
    version: u64,
    paused: Vec<Waker>,
    draws: Xoshiro256PlusPlus,
}

#[derive(Clone, Default)]
struct Progress {
    reached: u64,
    fired: u64,
}

/// An action that fires, and the version of its rule.
struct Fired {
    action: Action,
    version: u64,
}

impl SiteSlot {
    fn new(site: &'static Site, seed: u64) -> Self {
        let draws = Xoshiro256PlusPlus::seed_from_u64(split(seed, site.key()));
        let rule = FailPoint { actions: None, progress: Vec::new(), version: 0, paused: Vec::new(), draws };
        Self {
            site,
            hits: AtomicU64::new(0),
            fired: AtomicU64::new(0),
            armed: AtomicBool::new(false),
            rule: Mutex::new(rule),
        }
    }

    fn set(&self, actions: Actions) -> Result<(), SetError> {
        if let (false, Some(action)) = (self.site.waits(), actions.waiting()) {
            return Err(SetError::Waits { site: self.site.name(), action: action.to_string() });
        }
        self.replace(Some(actions));
        Ok(())
    }

    fn clear(&self) {
        self.replace(None);
    }

    fn replace(&self, actions: Option<Actions>) {
        let mut rule = self.rule.lock();
        rule.progress = vec![Progress::default(); actions.as_ref().map_or(0, |actions| actions.terms().len())];
        self.armed.store(actions.is_some(), Ordering::Release);
        rule.actions = actions;
        rule.version += 1;
        let paused = std::mem::take(&mut rule.paused);
        drop(rule);
        paused.into_iter().for_each(Waker::wake);
    }

    /// Counts the hit and returns the action that fires.
    fn pass(&self, observer: &dyn Observer) -> Option<Fired> {
        let hit = self.hits.fetch_add(1, Ordering::Relaxed) + 1;
        if !self.armed.load(Ordering::Acquire) {
            return None;
        }
        let fired = {
            let mut rule = self.rule.lock();
            let action = rule.eval()?;
            Fired { action, version: rule.version }
        };
        if fired.action == Action::Off {
            return None;
        }
        self.fired.fetch_add(1, Ordering::Relaxed);
        observer.fired(self.site, &fired.action, hit);
        Some(fired)
    }

    /// Runs an action that does not wait.
    fn effect(&self, action: Action) -> Option<Arg> {
        let owned = |text: Option<Text>| text.map_or_else(String::new, |text| text.as_str().to_owned());
        match action {
            Action::Return(text) => Some(Arg(owned(text))),
            Action::Panic(text) => panic!("failpoint `{}` panics: {}", self.site.name(), owned(text)),
            Action::Print(_) | Action::Off => None,
            Action::Sleep(_) | Action::Delay(_) | Action::Pause | Action::Yield => {
                unreachable!("failpoint `{}` refuses to wait when it is configured", self.site.name())
            }
        }
    }

    async fn pause(&self, version: u64) {
        poll_fn(|context| {
            let mut rule = self.rule.lock();
            if rule.version != version {
                return Poll::Ready(());
            }
            if !rule.paused.iter().any(|waker| waker.will_wake(context.waker())) {
                rule.paused.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }

    fn count(&self) -> SiteCount {
        SiteCount {
            site: self.site,
            hits: self.hits.load(Ordering::Relaxed),
            fired: self.fired.load(Ordering::Relaxed),
        }
    }
}

impl FailPoint {
    /// The action of the first term that is ready. Runs of real processes count hits with a breakpoint on this name.
    #[inline(never)]
    fn eval(&mut self) -> Option<Action> {
        let terms = self.actions.as_ref()?.terms();
        for (term, progress) in terms.iter().zip(&mut self.progress) {
            progress.reached += 1;
            let from = term.nth.unwrap_or(1);
            let limit = term.count.or(term.nth.map(|_| 1)).unwrap_or(u64::MAX);
            let exactly = term.nth.is_some() && term.count.is_none();
            if progress.reached < from || progress.fired >= limit || (exactly && progress.reached > from) {
                continue;
            }
            if term.ratio.is_some_and(|ratio| !ratio.holds(self.draws.next_u64())) {
                continue;
            }
            progress.fired += 1;
            return Some(term.action.clone());
        }
        None
    }
}

struct DefectSlot {
    defect: &'static Defect,
    enabled: AtomicBool,
    reached: AtomicU64,
    acted: AtomicU64,
}

impl DefectSlot {
    fn new(defect: &'static Defect) -> Self {
        Self { defect, enabled: AtomicBool::new(false), reached: AtomicU64::new(0), acted: AtomicU64::new(0) }
    }

    fn count(&self) -> Option<DefectCount> {
        self.enabled.load(Ordering::Acquire).then(|| DefectCount {
            defect: self.defect,
            reached: self.reached.load(Ordering::Relaxed),
            acted: self.acted.load(Ordering::Relaxed),
        })
    }
}

/// A seed for the stream of `key`: the finaliser of splitmix64, applied to both.
fn split(seed: u64, key: u64) -> u64 {
    let mix = |word: u64| {
        let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    };
    mix(mix(seed.wrapping_add(0x9e37_79b9_7f4a_7c15)) ^ key)
}

/// Lets all other ready tasks run once.
async fn yield_once() {
    let mut yielded = false;
    poll_fn(|context| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
