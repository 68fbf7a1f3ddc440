// The HTTP API. After a 4xx status, a request has had no effect. After a 5xx, it may still have one.

package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

type server struct {
	raft    *raft.Raft
	machine *machine
	// The latest term in which this node has applied everything that it inherited as leader.
	settledTerm atomic.Value
}

type object = map[string]any

// A handler gets the key or the member in the path, and the body.
type handler func(name, body string) (any, error)

func (s *server) routes() http.Handler {
	mux := http.NewServeMux()
	route := func(pattern string, handle handler) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var response any
			body, err := io.ReadAll(r.Body)
			if err == nil {
				response, err = handle(r.PathValue("name"), string(body))
			}
			s.respond(w, response, err)
		})
	}
	write := func(op string) handler {
		return func(key, value string) (any, error) { return s.write(command{Op: op, Key: key, Value: value}) }
	}
	admin := func(pattern string, request func(raft.ServerID, raft.ServerAddress) raft.Future) {
		route(pattern, func(id, address string) (any, error) {
			return nil, request(raft.ServerID(id), raft.ServerAddress(address)).Error()
		})
	}
	route("GET /kv/{name}", s.read)
	route("PUT /kv/{name}", write("put"))
	route("DELETE /kv/{name}", write("delete"))
	route("POST /kv/{name}/append", write("append"))
	route("POST /kv/{name}/cas", s.cas)
	route("GET /status", s.status)
	route("POST /snapshot", s.snapshot)
	admin("PUT /members/{name}", func(id raft.ServerID, address raft.ServerAddress) raft.Future {
		return s.raft.AddNonvoter(id, address, 0, timeout)
	})
	admin("DELETE /members/{name}", func(id raft.ServerID, _ raft.ServerAddress) raft.Future {
		return s.raft.RemoveServer(id, 0, timeout)
	})
	admin("PUT /voters/{name}", func(id raft.ServerID, address raft.ServerAddress) raft.Future {
		return s.raft.AddVoter(id, address, 0, timeout)
	})
	admin("DELETE /voters/{name}", func(id raft.ServerID, _ raft.ServerAddress) raft.Future {
		return s.raft.DemoteVoter(id, 0, timeout)
	})
	admin("PUT /leader/{name}", s.raft.LeadershipTransferToServer)
	admin("DELETE /leader", func(raft.ServerID, raft.ServerAddress) raft.Future {
		return s.raft.LeadershipTransfer()
	})
	return mux
}

func (s *server) respond(w http.ResponseWriter, response any, err error) {
	status := http.StatusOK
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		status, response = http.StatusMisdirectedRequest, object{"leader": s.raft.Leader()}
	case errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		status, response = http.StatusConflict, err.Error()
	case err != nil:
		// After ErrLeadershipLost, the next leader may still commit the entry.
		status, response = http.StatusServiceUnavailable, err.Error()
	}
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(response)
}

func (s *server) write(c command) (any, error) {
	data, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	applied := s.raft.Apply(data, timeout)
	if err := applied.Error(); err != nil {
		return nil, err
	}
	return object{"changed": applied.Response()}, nil
}

func (s *server) cas(key, body string) (any, error) {
	var values [2]string
	if err := json.Unmarshal([]byte(body), &values); err != nil {
		return nil, err
	}
	return s.write(command{Op: "cas", Key: key, Old: values[0], Value: values[1]})
}

// A read bypasses the log. After one barrier in its term, a leader has applied every acknowledged write.
func (s *server) read(key, _ string) (any, error) {
	term := s.raft.Stats()["term"]
	if s.settledTerm.Load() != term {
		if err := s.raft.Barrier(timeout).Error(); err != nil {
			return nil, err
		}
		s.settledTerm.Store(term)
	}
	if err := s.raft.VerifyLeader().Error(); err != nil {
		return nil, err
	}
	// The node may have lost its leadership and won it again.
	if s.raft.Stats()["term"] != term {
		return nil, raft.ErrNotLeader
	}
	s.machine.Lock()
	defer s.machine.Unlock()
	if value, found := s.machine.state.Table[key]; found {
		return object{"value": value}, nil
	}
	return object{"value": nil}, nil
}

func (s *server) snapshot(_, _ string) (any, error) {
	if err := s.raft.Snapshot().Error(); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil, err
	}
	return nil, nil
}

// Testing: each field enables more checks.
func (s *server) status(_, _ string) (any, error) {
	configuration := s.raft.GetConfiguration()
	if err := configuration.Error(); err != nil {
		return nil, err
	}
	members := []object{}
	for _, member := range configuration.Configuration().Servers {
		members = append(members, object{"id": member.ID, "learner": member.Suffrage != raft.Voter})
	}
	status := object{"raft": s.raft.Stats(), "leader": s.raft.Leader(), "members": members}
	s.machine.Lock()
	defer s.machine.Unlock()
	status["hash"], status["hashed_index"] = s.machine.state.hash, s.machine.state.Index
	return status, nil
}
