//! A test oracle for the states in which ext4 (`data=ordered`) can leave one file after a crash.
//!
//! Unlike the fault, which only compares copies of the file, the oracle knows every write. It keeps each version of the file
//! since the last sync. The journal commits length changes atomically and in order, so versions are grouped into epochs, one
//! for each `ftruncate`. A crash leaves one epoch, and each sector comes from any version in that epoch.

const SECTOR: usize = 512;
const PAGE: usize = 4_096;

#[derive(Debug)]
pub(super) struct Oracle {
    /// The versions of each epoch, oldest first.
    epochs: Vec<Vec<Vec<u8>>>,
}

impl Oracle {
    pub(super) fn new(durable: Vec<u8>) -> Self {
        Self { epochs: vec![vec![durable]] }
    }

    pub(super) fn current(&self) -> &Vec<u8> {
        self.versions().last().unwrap()
    }

    fn versions(&self) -> &Vec<Vec<u8>> {
        self.epochs.last().unwrap()
    }

    pub(super) fn write(&mut self, offset: usize, data: &[u8]) {
        let version = written(self.current(), offset, data);
        self.epochs.last_mut().unwrap().push(version);
    }

    /// A write that is durable when it returns, so that no crash can leave a state without it.
    pub(super) fn write_durably(&mut self, offset: usize, data: &[u8]) {
        let versions = self.versions().iter().map(|version| written(version, offset, data));
        self.epochs = vec![versions.collect()];
    }

    pub(super) fn set_length(&mut self, length: usize) {
        let mut versions = self.versions().clone();
        versions.iter_mut().for_each(|version| version.resize(length, 0));
        self.epochs.push(versions);
    }

    pub(super) fn sync(&mut self) {
        *self = Self::new(self.current().clone());
    }

    pub(super) fn allows(&self, state: &[u8]) -> bool {
        self.epochs.iter().any(|versions| {
            let lengths = versions[0].len()..=versions[versions.len() - 1].len();
            let is_length_valid = versions.iter().any(|version| version.len() == state.len())
                || state.len().is_multiple_of(PAGE) && lengths.contains(&state.len());
            is_length_valid
                && state.chunks(SECTOR).enumerate().all(|(index, sector)| {
                    let range = index * SECTOR..index * SECTOR + sector.len();
                    versions.iter().any(|version| version.get(range.clone()) == Some(sector))
                })
        })
    }
}

fn written(version: &[u8], offset: usize, data: &[u8]) -> Vec<u8> {
    let mut bytes = version.to_vec();
    bytes.resize(bytes.len().max(offset + data.len()), 0);
    bytes[offset..offset + data.len()].copy_from_slice(data);
    bytes
}

#[test]
fn the_oracle_rejects_impossible_states() {
    let mut oracle = Oracle::new(vec![1; PAGE]);
    oracle.set_length(0);
    oracle.write(0, &[2; 2 * PAGE]);
    for valid in [&[1; PAGE][..], &[], &[2; PAGE], &[2; 2 * PAGE]] {
        assert!(oracle.allows(valid));
    }
    assert!(!oracle.allows(&[[2; PAGE / 2], [1; PAGE / 2]].concat()), "truncated data returns");
    assert!(!oracle.allows(&[[0; PAGE / 2], [1; PAGE / 2]].concat()), "a torn truncation");
    assert!(!oracle.allows(&[2; SECTOR]), "an append ends inside a page");
    oracle.write_durably(0, &[3]);
    assert!(!oracle.allows(&[1; PAGE]) && !oracle.allows(&[2; PAGE]), "a durable write is lost");
}
