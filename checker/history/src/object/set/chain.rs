//! The exact method for a set without removals, such as Jepsen's `set-full`.
//!
//! The set only grows, so its reads must form a chain in which each read includes the one before. That fixes the
//! order up to layers: the reads of the smallest result, then the insertions of the elements that the next result
//! adds, then the reads of that result, and so on. Elements that no read returned come last.
//!
//! An element is inserted once, however often it is added. That happens after its first addition and every
//! `contains` that missed it began, and before any of its additions or any `contains` that found it completed. An
//! addition with an unknown outcome never completes.
//!
//! Within a layer any order works. So the history is linearizable exactly if nothing in a later layer must end
//! before something in an earlier layer can begin. Each read is looked at once, and only one is in memory at a time.

use hashbrown::HashMap;

use super::contents::{Contents, distinct, is_present};
use crate::history::{Function, NEVER, Outcome};
use crate::object::effective;

/// Operations that contradict each other.
type Core = Vec<u32>;

pub(super) fn check(contents: &Contents<'_>, operations: &[u32]) -> Result<(), Core> {
    let history = contents.history;
    let mut chain = Chain {
        contents,
        operations,
        elements: Vec::new(),
        positions: HashMap::new(),
        reads: Vec::new(),
        size: contents.initial.len(),
        newest: None,
        earlier_layers: Item::NONE,
        current_layer: Item::NONE,
    };
    chain.collect_elements()?;
    let mut reads: Vec<u32> = operations
        .iter()
        .copied()
        .filter(|&index| history[index].read_result().is_some())
        .collect();
    // A list with more elements has a longer text, unless it may repeat some. The length needs no parsing.
    let may_repeat = chain.elements.iter().any(|element| element.copies_max > 1);
    reads.sort_by_cached_key(|&read| match may_repeat {
        true => distinct(history, history[read].value).len(),
        false => history.values.text_len(history[read].value),
    });
    reads.into_iter().try_for_each(|read| chain.take_read(read))?;
    let unread = (0..chain.elements.len()).filter(|&it| !chain.elements[it].is_in_chain);
    chain.insert(&unread.collect::<Vec<usize>>(), None)
}

struct Element {
    code: u32,
    /// The insertion is after this position; [`NEVER`] if nobody added the element.
    earliest: u32,
    /// The insertion is before this position; [`NEVER`] if it need not happen.
    latest: u32,
    copies_max: u32,
    is_in_chain: bool,
    /// The latest read that listed the element, and how often.
    listed: (u32, u32),
}

/// A read or an insertion in some layer.
#[derive(Clone, Copy)]
struct Item {
    earliest: u32,
    /// The read itself, or the first read that returned the inserted element.
    read: Option<u32>,
    /// The inserted element, or an element that the read has and earlier layers lack.
    element: Option<u32>,
}

impl Item {
    const NONE: Item = Item { earliest: 0, read: None, element: None };

    fn or_later(self, other: Item) -> Item {
        if other.earliest > self.earliest { other } else { self }
    }
}

struct Chain<'a> {
    contents: &'a Contents<'a>,
    operations: &'a [u32],
    elements: Vec<Element>,
    /// The position of each code in `elements`.
    positions: HashMap<u32, u32>,
    /// The reads so far, in the order of the chain.
    reads: Vec<u32>,
    /// The number of elements in the last of them.
    size: usize,
    /// An element of the last layer of insertions.
    newest: Option<u32>,
    /// The item that begins last in the finished layers, and in the current layer of reads.
    earlier_layers: Item,
    current_layer: Item,
}

impl Chain<'_> {
    /// Finds the interval in which each element can have been inserted.
    fn collect_elements(&mut self) -> Result<(), Core> {
        let Contents { history, initial, .. } = self.contents;
        for &code in initial {
            let element = self.element(code);
            (element.earliest, element.latest, element.is_in_chain) = (0, 0, true);
        }
        let all = || effective(history, self.operations);
        let additions: Vec<_> = all().filter(|(_, it)| it.function == Function::Add).collect();
        let tests =
            all().filter(|(_, it)| (it.function, it.outcome) == (Function::Contains, Outcome::Ok));
        let tests: Vec<_> = tests.collect();
        for (_, addition) in additions {
            let element = self.element(addition.value.code());
            element.earliest = element.earliest.min(addition.invoked);
            element.latest = element.latest.min(addition.completed);
        }
        for (_, test) in tests {
            let element = self.element(test.value.code());
            match is_present(test) {
                true => element.latest = element.latest.min(test.completed),
                false => element.earliest = element.earliest.max(test.invoked),
            }
        }
        let impossible = self.elements.iter().find(|element| element.latest < element.earliest);
        impossible.map_or(Ok(()), |element| Err(self.core([], [Some(element.code)])))
    }

    fn element(&mut self, code: u32) -> &mut Element {
        let position = *self.positions.entry(code).or_insert_with(|| {
            self.elements.push(Element {
                code,
                earliest: NEVER,
                latest: NEVER,
                copies_max: self.contents.copies_max(code) as u32,
                is_in_chain: false,
                listed: (NEVER, 0),
            });
            self.elements.len() as u32 - 1
        });
        &mut self.elements[position as usize]
    }

    /// Appends a read that is at least as large as all reads so far.
    fn take_read(&mut self, read: u32) -> Result<(), Core> {
        let operation = &self.contents.history[read];
        let added = self.new_elements(read)?;
        if !added.is_empty() {
            self.insert(&added, Some(read))?;
        }
        let item = Item { earliest: operation.invoked, read: Some(read), element: self.newest };
        self.check_order(item, operation.completed)?;
        self.current_layer = self.current_layer.or_later(item);
        self.reads.push(read);
        Ok(())
    }

    /// Checks that a read includes the one before, and returns the elements that it adds.
    fn new_elements(&mut self, read: u32) -> Result<Vec<usize>, Core> {
        let history = self.contents.history;
        let (mut added, mut kept) = (Vec::new(), 0);
        for member in history.values.members(history[read].value) {
            let position = self.positions.get(&member.code()).map(|&position| position as usize);
            let Some(position) = position.filter(|&it| self.elements[it].earliest != NEVER) else {
                return Err(vec![read]);
            };
            let element = &mut self.elements[position];
            let copies = if element.listed.0 == read { element.listed.1 + 1 } else { 1 };
            element.listed = (read, copies);
            match copies {
                1 if element.is_in_chain => kept += 1,
                1 => added.push(position),
                _ if copies <= element.copies_max => {}
                _ => return Err(self.core([Some(read)], [Some(member.code())])),
            }
        }
        if kept < self.size {
            let missing = self.elements.iter().find(|it| it.is_in_chain && it.listed.0 != read);
            let added = added.first().map(|&position| &self.elements[position]);
            let elements = [missing, added].map(|element| element.map(|it| it.code));
            return Err(self.core([self.reads.last().copied(), Some(read)], elements));
        }
        Ok(added)
    }

    /// Appends a layer of insertions. `read` is the first read that returned them.
    fn insert(&mut self, added: &[usize], read: Option<u32>) -> Result<(), Core> {
        self.earlier_layers = self.earlier_layers.or_later(self.current_layer);
        let mut layer = Item::NONE;
        for &position in added {
            let Element { code, earliest, latest, .. } = self.elements[position];
            let item = Item { earliest, read, element: Some(code) };
            self.check_order(item, latest)
                .map_err(|core| self.missed(code, latest).unwrap_or(core))?;
            layer = layer.or_later(item);
            self.elements[position].is_in_chain = true;
            self.newest = Some(code);
        }
        self.size += added.len();
        self.earlier_layers = self.earlier_layers.or_later(layer);
        Ok(())
    }

    fn check_order(&self, item: Item, latest: u32) -> Result<(), Core> {
        let earlier = self.earlier_layers;
        if latest < earlier.earliest {
            return Err(self.core([earlier.read, item.read], [earlier.element, item.element]));
        }
        Ok(())
    }

    /// The simplest witness: the first read that began after an element had to be in the set, and lacks it.
    fn missed(&self, element: u32, latest: u32) -> Option<Core> {
        let history = self.contents.history;
        let read =
            self.reads.iter().copied().filter(|&read| history[read].invoked > latest).min()?;
        Some(self.core([Some(read)], [Some(element)]))
    }

    /// Some reads, and all other operations on some elements.
    fn core<const R: usize, const E: usize>(
        &self,
        reads: [Option<u32>; R],
        elements: [Option<u32>; E],
    ) -> Core {
        let all = effective(self.contents.history, self.operations);
        let core = all.filter(|(index, operation)| match operation.function {
            Function::Read => reads.contains(&Some(*index)),
            _ => elements.contains(&Some(operation.value.code())),
        });
        core.map(|(index, _)| index).collect()
    }
}
