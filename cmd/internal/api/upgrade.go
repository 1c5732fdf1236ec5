package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"
)

// These types are not served by the daemon. `minictl daemon switch` prints them for `cluster upgrade`, which runs it over ssh.

// SwitchTrial is the result of trying a program's migrations on a copy of a host's data.
type SwitchTrial struct {
	Protocol int  // of the program
	Needed   bool // the data belongs to a release of another protocol
	// HostChanges and ClusterChanges are sentences on what users will notice. Only a manager knows the cluster's.
	HostChanges    []string `json:",omitempty"`
	ClusterChanges []string `json:",omitempty"`
	// ClosingPorts answer today, and the host's firewall would close them. The user must choose whether they are opened.
	ClosingPorts []FirewalledPort `json:",omitempty"`
	// NewCopies is the cluster's data that will be copied by default. Only a manager knows it, and sets Host to its own name there.
	Host      string     `json:",omitempty"`
	NewCopies []HostData `json:",omitempty"`
	// DataSizes has the bytes of this host's data, by HostData.Source.
	DataSizes map[string]int64 `json:",omitempty"`
}

// HostData is a volume or a directory of one host.
type HostData struct {
	Host   string
	Source string // the volume's name, or the directory's path
}

// DescribeNewCopies returns the sentence on SwitchTrial.NewCopies for an upgrade's plan, or nothing. sizesOn has the hosts' DataSizes.
func DescribeNewCopies(all []HostData, sizesOn map[string]map[string]int64) []string {
	if len(all) == 0 {
		return nil
	}

	var described []string
	var total int64
	lowerBound := ""
	for _, data := range all {
		size, isKnown := sizesOn[data.Host][data.Source]
		text := units.HumanSize(float64(size))
		if !isKnown {
			text, lowerBound = "size unknown", "at least "
		}
		total += size
		described = append(described, fmt.Sprintf("%s on %s (%s)", data.Source, data.Host, text))
	}
	size := lowerBound + units.HumanSize(float64(total))
	return []string{fmt.Sprintf("What services write will be copied to another manager every hour, as far as there is room. "+
		"That takes %s: %s. To leave data out, give it x-copies: false.", size, strings.Join(described, ", "))}
}

// SwitchState says how far a host is on its way to the installed program's release.
type SwitchState string

// The values of SwitchState, in their order.
const (
	SwitchWaiting   SwitchState = "waiting"   // the host runs the cluster's release
	SwitchArmed     SwitchState = "armed"     // it will restart into the installed release
	SwitchProbation SwitchState = "probation" // it runs the installed release, and may still go back
	SwitchMigrating SwitchState = "migrating" // all hosts have switched, and the leader converts the cluster's state
	SwitchDone      SwitchState = "done"
)

// SwitchStatus describes a host on which a program is installed.
type SwitchStatus struct {
	State     SwitchState
	Installed string // the version of that program
	Version   string // of the release that the host's data belongs to
	Program   string `json:",omitempty"` // the path of that release's program; only in WaitingFile
	Failure   string `json:",omitempty"` // why the host has gone back from its last switch

	At    time.Time `json:",omitzero"`  // when the switch is ordered for
	Alone bool      `json:",omitempty"` // no other host has to switch with this one
}

// ProgramsDir has the unpacked daemon of the installed release, and that of the cluster's release until the host has switched.
const ProgramsDir = "/var/lib/minictl/programs"

// WaitingFile, in the daemon's exec root, holds a SwitchStatus while the host runs another release than the installed one.
const WaitingFile = "waiting.json"

// Notice returns what to tell the user of a host that has not switched yet.
func (s SwitchStatus) Notice() string {
	until := "minictl " + s.Installed + " is installed, but this host goes on with minictl " + s.Version + " until "
	switch {
	case s.State == SwitchArmed:
		return until + "it switches at " + s.When() + ". `minictl daemon switch --cancel` takes that back."
	case s.Alone:
		return until + "you run `minictl daemon switch` as root."
	}
	return until + "its cluster switches. Run `minictl cluster upgrade` on your own machine, or `minictl daemon switch` as root on all hosts at once."
}

// When returns At for a message.
func (s SwitchStatus) When() string { return s.At.Local().Format(time.DateTime + " MST") }

// Reason says why the host has gone back. unit is that of its daemon.
func (s SwitchStatus) Reason(unit string) string {
	if s.Failure == "" {
		return "it has recorded no reason: see `journalctl -u " + unit + "`"
	}
	return s.Failure
}
