package api

import (
	"fmt"
	"strconv"
	"time"
)

// ExitsRequest is the query of GET /cluster/exits.
type ExitsRequest struct {
	Stack   string    // only the services of that stack
	Service string    // only that service
	Since   time.Time // by default a week ago
	Logs    bool      // with each exit's last lines
}

// Select returns an exit as the request asks for it, and reports whether it does at all.
func (r ExitsRequest) Select(exit ReplicaExit) (ReplicaExit, bool) {
	if !r.Logs {
		exit.Log = nil
	}
	isOfStack := r.Stack == "" || r.Stack == exit.Stack
	isOfService := r.Service == "" || r.Service == exit.Service
	return exit, isOfStack && isOfService && !exit.Time.Before(r.Since)
}

// ExitHistory lists the exits that the hosts have recorded.
type ExitHistory struct {
	Exits   []ReplicaExit // the oldest first
	Warning string        `json:",omitempty"` // names the hosts whose records are missing
}

// ReplicaExit is an exit of a replica that nobody has asked for, or a series of them in a crash loop. Except for Count and First,
// it describes the last exit of the series.
type ReplicaExit struct {
	Stack     string `json:",omitempty"`
	Service   string
	Slot      int    `json:",omitempty"` // 0 in a global service
	Host      string `json:",omitempty"`
	Container string // ID

	Count       int
	First, Time time.Time
	Code        int
	Reason      string `json:",omitempty"` // what the code does not tell, such as TaskOutOfMemory
	// Log has the program's last lines. They may hold secrets, so they are for those who may read logs.
	Log []string `json:",omitempty"`
}

// Replica returns the name that service ps shows, such as web.1.
func (e ReplicaExit) Replica() string {
	if e.Slot == 0 {
		return e.Service
	}
	return e.Service + "." + strconv.Itoa(e.Slot)
}

// Headline describes the exit in one line, which has none of the program's output.
func (e ReplicaExit) Headline() string {
	text := fmt.Sprintf("%s on %s exited with code %d", e.Replica(), e.Host, e.Code)
	if e.Count > 1 {
		text = fmt.Sprintf("%s on %s exited %d times, last with code %d", e.Replica(), e.Host, e.Count, e.Code)
	}
	if e.Reason != "" {
		text += ": " + e.Reason
	}
	return text
}
