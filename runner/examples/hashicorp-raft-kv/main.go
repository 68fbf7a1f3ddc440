// A small key-value server on hashicorp/raft. Comments that begin with "Testing:" mark what exists only for Whitewater.
//
// The next line lets routes name a method even if the server is built without modules.
//
//go:debug httpmuxgo121=0
package main

import (
	"encoding/json"
	"flag"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// How long a request may wait for its turn, and a message for its response.
const timeout = 2 * time.Second

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func parseVoters(list string) raft.Configuration {
	var voters raft.Configuration
	for _, voter := range strings.Split(list, ",") {
		id, address, _ := strings.Cut(voter, "=")
		voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(address)})
	}
	return voters
}

func newConfig(id, options string) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(id)
	config.HeartbeatTimeout = 500 * time.Millisecond
	config.ElectionTimeout = 500 * time.Millisecond
	config.SnapshotInterval = 500 * time.Millisecond
	// A removed node keeps running, so that it can be added again.
	config.ShutdownOnRemove = false
	// Testing: Whitewater reads Raft's events from this log.
	config.LogLevel = "INFO"
	check(json.Unmarshal([]byte(options), config))
	return config
}

func main() {
	id := flag.String("id", "", "this node's name")
	dir := flag.String("dir", "", "the data folder, which must exist")
	httpAddress := flag.String("http", "", "the address for clients")
	raftAddress := flag.String("raft", "", "the address for other nodes")
	voters := flag.String("voters", "", "the first voters, as NAME=ADDRESS,NAME=ADDRESS")
	join := flag.Bool("join", false, "wait to be added to an existing cluster")
	options := flag.String("config", "{}", "fields of raft.Config, as JSON")
	flag.Parse()

	config, machine := newConfig(*id, *options), newMachine()
	store, err := raftboltdb.NewBoltStore(filepath.Join(*dir, "raft.db"))
	check(err)
	logs, err := raft.NewLogCache(512, store)
	check(err)
	snapshots, err := raft.NewFileSnapshotStore(*dir, 2, os.Stderr)
	check(err)
	// Neither store syncs the folder in which it has created its files.
	folder, err := os.Open(*dir)
	check(err)
	check(folder.Sync())
	transport, err := raft.NewTCPTransport(*raftAddress, nil, 3, timeout, os.Stderr)
	check(err)
	hasState, err := raft.HasExistingState(logs, store, snapshots)
	check(err)
	if !hasState && !*join {
		// Every first voter may do this, with the same list.
		check(raft.BootstrapCluster(config, logs, store, snapshots, transport, parseVoters(*voters)))
	}
	node, err := raft.NewRaft(config, machine, logs, store, snapshots, transport)
	check(err)
	log.Fatal(http.ListenAndServe(*httpAddress, (&server{raft: node, machine: machine}).routes()))
}
