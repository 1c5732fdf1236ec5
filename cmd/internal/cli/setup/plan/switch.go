package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Mode says how an upgrade goes through its steps.
type Mode int

// The values of Mode.
const (
	// HostByHost is for a release with the cluster's protocol. That includes the hosts that have missed their cluster's switch.
	HostByHost Mode = iota
	// AllAtOnce switches the cluster to another protocol.
	AllAtOnce
	// PrepareOnly installs such a release on some hosts, which go on with the cluster's release.
	PrepareOnly
)

// ChooseMode decides how to carry out steps that have been tried. without names the hosts that the user has left out of a switch.
func ChooseMode(st api.ClusterStatus, steps []Step, without []string) (Mode, error) {
	changesProtocol := slices.ContainsFunc(steps, func(s Step) bool { return s.Trial.Needed && s.Trial.Protocol != st.Protocol })
	if !changesProtocol {
		return HostByHost, checkTurns(st, steps)
	}
	if len(unprepared(st, steps, without)) > 0 {
		return PrepareOnly, nil
	}

	var no Refusal
	var voters, switchingVoters int
	for _, n := range st.Nodes {
		isLeftOut := slices.Contains(without, n.Name)
		if isLeftOut && Up(n) {
			no.add("%s is up, and would be cut off from the others: switch it too, or stop its daemon first", n.Name)
		}
		if votes(n) {
			voters++
		}
		if votes(n) && !isLeftOut {
			switchingVoters++
		}
	}
	if voters > 0 && 2*switchingVoters <= voters {
		no.add("only %d of %d voting managers would switch, which is no quorum: leave fewer hosts out", switchingVoters, voters)
	}
	return AllAtOnce, no.err()
}

// unprepared returns the names of the hosts that a switch needs, and that the steps do not cover.
func unprepared(st api.ClusterStatus, steps []Step, without []string) (names []string) {
	for _, n := range st.Nodes {
		hasStep := slices.ContainsFunc(steps, func(s Step) bool { return s.Node.ID == n.ID })
		if !hasStep && !slices.Contains(without, n.Name) {
			names = append(names, n.Name)
		}
	}
	return names
}

// Changes returns what the trials say that users will notice. A change that several hosts report is listed once.
func Changes(steps []Step) (lines []string) {
	for _, s := range steps {
		for _, change := range s.Trial.ClusterChanges {
			if !slices.Contains(lines, change) {
				lines = append(lines, change)
			}
		}
	}

	var newCopies []api.HostData
	sizesOn := map[string]map[string]int64{}
	for _, s := range steps {
		sizesOn[s.Node.Name] = s.Trial.DataSizes
		if len(s.Trial.NewCopies) > 0 {
			newCopies = s.Trial.NewCopies
		}
	}
	lines = append(lines, api.DescribeNewCopies(newCopies, sizesOn)...)

	var hostChanges []string
	hostsByChange := map[string][]string{}
	for _, s := range steps {
		for _, change := range s.Trial.HostChanges {
			if hostsByChange[change] == nil {
				hostChanges = append(hostChanges, change)
			}
			hostsByChange[change] = append(hostsByChange[change], s.Node.Name)
		}
	}
	for _, change := range hostChanges {
		lines = append(lines, fmt.Sprintf("On %s: %s", strings.Join(hostsByChange[change], ", "), change))
	}
	return lines
}
