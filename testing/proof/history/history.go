// Package history judges what was observed of a cluster against the guarantees of services. It is pure, and takes
// minictl's word for nothing: what runs comes from the kernel, and what serves from clients.
//
// Times count from the start of the run.
package history

import "time"

// History is all that was observed in one run. Each list is in the order in which its entries ended.
type History struct {
	// Writer names the service that must never run twice.
	Writer string
	// Judged is the time before which all has passed Check. A long run would otherwise spend its time on checking that again.
	Judged time.Duration

	Deploys     []Deploy
	Restores    []Restore
	Exports     []Export
	Answers     []Answer
	Censuses    []Census
	Reports     []Report
	Checkpoints []Checkpoint
}

// Deploy says that a user is about to ask for a version. The command may fail and take effect all the same.
type Deploy struct {
	At      time.Duration
	Service string
	Version int
}

// Restore says that a user has gone back to a copy, and so has given up the rows since.
type Restore struct {
	Volume string        // as in Answer
	Copied time.Duration // the time that minictl gives for the copy
	Ended  time.Duration // the command
	Undone int64         // a row that was inserted after the copy and before the command, or 0
}

// Export is what a separate server has read from an exported copy.
type Export struct {
	Volume string // as in Answer
	At     time.Duration
	Copied time.Duration // the time that minictl gives for the copy
	Rows   []int64       // sorted
}

// Answer is a client's successful request.
type Answer struct {
	Began, Ended time.Duration
	Service      string
	Via          string // the host whose port was asked
	Version      int
	Data         int64  // identifies the database on the replica's volume, if it has one
	Row          int64  // was inserted, if not 0
	Volume       string // has the row; empty for the database
}

// Replica is a container that has a live process.
type Replica struct {
	Service   string
	Version   int
	Host      string
	Namespace string // of its processes
}

// Census lists replicas that all ran at one instant, between Began and Ended.
type Census struct {
	Began, Ended time.Duration
	Replicas     []Replica
}

// Report is what a host said about a service.
type Report struct {
	At       time.Duration
	Host     string
	Source   string // such as "the API"
	Service  string
	Running  int
	Updating bool
}

// Goal is the state that a service must reach.
type Goal struct {
	Service  string
	Replicas int
	Version  int
	Hosts    []string // where replicas may run
	Waits    bool     // it is wanted and cannot run
	Internal bool     // no client reaches it
}

// Checkpoint is a look at a cluster that has reached its goals, or has had ample time to.
type Checkpoint struct {
	At    time.Duration // after Replicas was read, and before Rows
	Goals []Goal
	Hosts []string // those that are up

	Replicas []Replica
	Answers  []Answer
	Reports  []Report
	Reasons  map[string]string  // that minictl gives for waiting, by service
	Rows     []int64            // sorted; nil if they could not be read
	Volumes  map[string][]int64 // like Rows, for the volumes that answers name
	Gone     []string           // what users made, did not remove, and do not find
}
