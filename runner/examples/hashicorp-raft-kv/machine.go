// The state machine: a table in memory.

package main

import (
	"encoding/json"
	"hash/crc32"
	"io"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

type command struct{ Op, Key, Old, Value string }

type state struct {
	Table map[string]string
	// Testing: the last command, and the XOR of a checksum of each pair, with which replicas are compared.
	Index uint64
	hash  uint32
}

// Testing: adds a pair to the hash, or takes it out again.
func (s *state) toggle(key string) {
	if value, found := s.Table[key]; found {
		s.hash ^= crc32.ChecksumIEEE([]byte(key + "=" + value))
	}
}

// Returns false for a compare-and-set that finds another value.
func (s *state) execute(c command) bool {
	s.toggle(c.Key)
	defer s.toggle(c.Key)
	switch old, found := s.Table[c.Key]; {
	case c.Op == "cas" && (!found || old != c.Old):
		return false
	case c.Op == "delete":
		delete(s.Table, c.Key)
	case c.Op == "append":
		s.Table[c.Key] = old + c.Value
	default:
		s.Table[c.Key] = c.Value
	}
	return true
}

func (s *state) Persist(sink raft.SnapshotSink) error {
	// The library closes the sink, or cancels it after an error.
	return json.NewEncoder(sink).Encode(s)
}

func (s *state) Release() {}

type machine struct {
	sync.Mutex
	state state
}

func newMachine() *machine {
	return &machine{state: state{Table: map[string]string{}}}
}

func (m *machine) Apply(entry *raft.Log) any {
	var c command
	// Skipping an entry would make this replica differ from the others.
	check(json.Unmarshal(entry.Data, &c))
	m.Lock()
	defer m.Unlock()
	m.state.Index = entry.Index
	return m.state.execute(c)
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.Lock()
	defer m.Unlock()
	return &state{Table: maps.Clone(m.state.Table), Index: m.state.Index}, nil
}

func (m *machine) Restore(source io.ReadCloser) error {
	var restored state
	if err := json.NewDecoder(source).Decode(&restored); err != nil {
		return err
	}
	for key := range restored.Table {
		restored.toggle(key)
	}
	m.Lock()
	defer m.Unlock()
	m.state = restored
	return nil
}
