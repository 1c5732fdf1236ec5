package api

import "slices"

// RebalanceRequest is the body of POST /cluster/rebalance-plan.
type RebalanceRequest struct {
	// LeavesVolumes asks for a plan that moves no volume.
	LeavesVolumes bool `json:",omitempty"`
}

// RebalancePlan says which projects should move to other hosts, and why the others stay.
type RebalancePlan struct {
	// WaitsFor names a move that is under way, as in "the move of shop". The plan is then empty, and the client repeats its request.
	WaitsFor string `json:",omitempty"`

	Moves   []ProjectMove    `json:",omitempty"` // in the order in which to make them
	Staying []StayingProject `json:",omitempty"`
	Hosts   []RebalancedHost `json:",omitempty"` // those that can take projects
}

// MovesVolumes reports whether any of the moves copies data.
func (p RebalancePlan) MovesVolumes() bool {
	return slices.ContainsFunc(p.Moves, ProjectMove.MovesVolumes)
}

// ProjectMove brings all of a project to one host: first the volumes of its parts, and then its services, by VerbMove.
type ProjectMove struct {
	Project string
	// From is the project's host. It equals To if only some services return there.
	From, To string
	Parts    []ProjectPart // what is not on To yet
	Services []string      // all that must serve on To afterwards
}

// MovesVolumes reports whether the move copies data.
func (m ProjectMove) MovesVolumes() bool {
	return slices.ContainsFunc(m.Parts, func(part ProjectPart) bool { return len(part.Volumes) > 0 })
}

// ProjectPart is what a project has on one host.
type ProjectPart struct {
	Host     string
	Services []string `json:",omitempty"` // that run
	Memory   int64    // the bytes that it takes of the host's room
	Volumes  []string `json:",omitempty"`
	Size     int64    `json:",omitempty"` // of the volumes, in bytes
	// Replaces is as in BoundVolumes.
	Replaces map[string][]string `json:",omitempty"`
}

// StayingProject is a project that a rebalance leaves as it is.
type StayingProject struct {
	Project, Host string
	// Why is empty if the project could move, but no move would help.
	Why string `json:",omitempty"`
}

// RebalancedHost is a host before and after a plan's moves.
type RebalancedHost struct {
	Name                    string
	Projects, ProjectsAfter int
	Room, RoomAfter         int64 // in bytes of memory
}
