//! A vector with a fixed capacity, for the jump counter's tables.

use core::ops::{Deref, DerefMut};

/// Up to `CAPACITY` items. It is empty when zeroed, and only the pages in use take up memory.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct List<T, const CAPACITY: usize> {
    length: usize,
    items: [T; CAPACITY],
}

impl<T: Copy, const CAPACITY: usize> List<T, CAPACITY> {
    /// Returns an empty list, whose unused places hold `filler`.
    pub const fn new(filler: T) -> Self {
        Self { length: 0, items: [filler; CAPACITY] }
    }

    /// The number of items that can still be added.
    pub fn room(&self) -> usize {
        CAPACITY - self.length
    }

    /// Appends an item, and returns its index. Panics if the list is full.
    pub fn push(&mut self, item: T) -> u32 {
        self.items[self.length] = item;
        self.length += 1;
        self.length as u32 - 1
    }

    /// Inserts an item before the one at `index`. Panics if the list is full.
    pub fn insert(&mut self, index: usize, item: T) {
        self.items.copy_within(index..self.length, index + 1);
        self.items[index] = item;
        self.length += 1;
    }

    pub fn remove(&mut self, index: usize) {
        self.items.copy_within(index + 1..self.length, index);
        self.length -= 1;
    }

    pub fn clear(&mut self) {
        self.length = 0;
    }
}

impl<T, const CAPACITY: usize> Deref for List<T, CAPACITY> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.items[..self.length]
    }
}

impl<T, const CAPACITY: usize> DerefMut for List<T, CAPACITY> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.items[..self.length]
    }
}
