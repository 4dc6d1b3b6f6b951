//! A mutex that needs no atomic instruction in the simulation that created it.
//!
//! Tasks are `Send`, so the simulator's state needs locks, although one thread uses it. Atomic ones are slow.
#![allow(unsafe_code)]

use std::{
    cell::{Cell, UnsafeCell},
    ops::{Deref, DerefMut},
    sync::atomic::{
        AtomicBool, AtomicU32,
        Ordering::{Acquire, Relaxed, Release},
    },
};

/// The value of [`CURRENT`] outside of simulations.
const NONE: u32 = 0;

/// The owner of a mutex that was created outside of simulations.
const SHARED: u32 = u32::MAX;

static RUNNING: spin::Mutex<Vec<u32>> = spin::Mutex::new(Vec::new());

thread_local! {
    static CURRENT: Cell<u32> = const { Cell::new(NONE) };
}

/// Calls `simulate`. Until it returns, no other thread may lock a mutex that it creates.
pub(crate) fn owning<T>(simulate: impl FnOnce() -> T) -> T {
    static NEXT: AtomicU32 = AtomicU32::new(NONE + 1);
    let number = NEXT.fetch_add(1, Relaxed);
    assert!(number != SHARED && CURRENT.replace(number) == NONE, "a thread has one simulation at a time");
    RUNNING.lock().push(number);
    let result = simulate();
    CURRENT.set(NONE);
    RUNNING.lock().retain(|running| *running != number);
    result
}

pub(crate) struct Mutex<T> {
    owner: u32,
    is_locked: AtomicBool,
    value: UnsafeCell<T>,
}

// SAFETY: while its owner runs, `lock` admits only that thread. At all other times, this is a spin lock.
unsafe impl<T: Send> Sync for Mutex<T> {}

impl<T> Mutex<T> {
    #[inline]
    pub(crate) fn new(value: T) -> Self {
        let owner = Some(CURRENT.get()).filter(|current| *current != NONE).unwrap_or(SHARED);
        Self { owner, is_locked: AtomicBool::new(false), value: UnsafeCell::new(value) }
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }

    #[inline(always)]
    pub(crate) fn lock(&self) -> Guard<'_, T> {
        if self.owner == CURRENT.get() && !self.is_locked.load(Relaxed) {
            self.is_locked.store(true, Relaxed);
        } else {
            wait(self.owner, &self.is_locked);
        }
        Guard { mutex: self, not_shared: std::marker::PhantomData }
    }
}

#[cold]
fn wait(owner: u32, is_locked: &AtomicBool) {
    assert!(owner != CURRENT.get(), "the simulator has called itself while it held a lock");
    assert!(owner == SHARED || !RUNNING.lock().contains(&owner), "only its own thread may use a running simulation");
    while is_locked.swap(true, Acquire) {
        std::hint::spin_loop();
    }
}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

pub(crate) struct Guard<'a, T> {
    mutex: &'a Mutex<T>,
    not_shared: std::marker::PhantomData<*mut T>,
}

impl<T> Deref for Guard<'_, T> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        // SAFETY: the guard holds the lock.
        unsafe { &*self.mutex.value.get() }
    }
}

impl<T> DerefMut for Guard<'_, T> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: the guard holds the lock.
        unsafe { &mut *self.mutex.value.get() }
    }
}

impl<T> Drop for Guard<'_, T> {
    #[inline(always)]
    fn drop(&mut self) {
        self.mutex.is_locked.store(false, Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_thread_gets_the_lock_only_after_the_simulation() {
        let add_elsewhere =
            |mutex: &Mutex<u32>| std::thread::scope(|it| it.spawn(|| *mutex.lock() += 1).join().is_ok());
        let mutex = owning(|| {
            let mutex = Mutex::new(0);
            *mutex.lock() += 1;
            assert!(!add_elsewhere(&mutex));
            mutex
        });
        assert!(add_elsewhere(&mutex));
        assert_eq!(*mutex.lock(), 2);
    }
}
