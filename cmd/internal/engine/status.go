package engine

import (
	"context"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/standing"
)

// ClusterStatus says how the cluster stands, in figures and in words.
func (e *Engine) ClusterStatus(ctx context.Context) (api.ClusterStatus, error) {
	v := e.standing()
	v.Lags, v.Stopped = e.cl.Lags(ctx), e.cl.Stopped()
	s := api.ClusterStatus{ClusterID: e.cl.ID(), Epoch: e.cl.Epoch(), State: "single", Self: string(v.Self.ID), Nodes: []api.ClusterNodeStatus{}}
	if v.Clustered {
		s.State, s.LastContact = "cluster", v.Standing.Heard
	}

	if id, ok := e.cl.Leader(); ok {
		s.Leader = string(id)
	}
	if v.Clustered && !v.Standing.Decides {
		v.Reserves = e.leases.Left(ctx)
	}

	for _, m := range v.Members {
		s.Nodes = append(s.Nodes, nodeStatus(m, v.Lags))
	}

	s.Summary = v.Summary()
	e.showStore(&s)
	s.Summary = append(s.Summary, e.leases.Conflicts(ctx)...)
	if words := e.drift.words(); words != "" {
		s.Summary = append(s.Summary, strings.ToUpper(words[:1])+words[1:]+".")
	}
	return s, nil
}

func nodeStatus(m cluster.Member, lags map[cluster.NodeID]uint64) api.ClusterNodeStatus {
	n := api.ClusterNodeStatus{
		ID: string(m.ID), Name: m.Name, Role: "learner", Status: "Down", Leader: m.Leader, Endpoints: m.Endpoints, Version: m.Version,
	}
	if m.Addr.IsValid() {
		n.Addr = m.Addr.String()
	}
	if m.DataPath.IsValid() {
		n.DataPathAddr = m.DataPath.String()
	}

	if m.Voter {
		n.Role = "voter"
	}

	if m.Witness {
		n.Role = "witness"
		if !m.Voter {
			n.Role = "witness, no vote"
		}
	}
	if m.Alive {
		n.Status = "Ready"
	}

	if behind, known := lags[m.ID]; known {
		n.Behind = &behind
	}
	return n
}

// standing is what this host knows of its cluster now.
func (e *Engine) standing() standing.View {
	return standing.View{
		Clustered: e.cl.Clustered(), Self: e.cl.Self(), Members: e.cl.Members(), Standing: e.cl.Standing(), Refused: e.cl.Refused(), Now: time.Now(),
	}
}

// undecided words an error of a question to the cluster's store: who is missing, and what to do.
func (e *Engine) undecided(what string, err error) error { return e.standing().Undecided(what, err) }
