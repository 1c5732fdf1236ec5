package site

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// hostMap says which present host takes the place of each lost one.
type hostMap struct {
	lost       []Host
	successors map[string]object.Node // by the lost host's name
}

// mapHosts gives each lost host a successor: the host that the user has chosen, or else the host with the same name, or
// else the best available host. The lost hosts with the most data are mapped first.
func mapHosts(m *Manifest, nodes []object.Node, chosen map[string]string) (hostMap, error) {
	hosts := hostMap{lost: slices.Clone(m.Hosts), successors: map[string]object.Node{}}
	sizes := map[string]int64{}
	for _, saved := range m.Copies {
		sizes[saved.Host] += saved.Size()
		if hosts.find(saved.Host) == nil { // it had left before the backup
			hosts.lost = append(hosts.lost, Host{Name: saved.Host})
		}
	}
	slices.SortStableFunc(hosts.lost, func(a, b Host) int { return cmp.Compare(sizes[b.Name], sizes[a.Name]) })

	available := slices.DeleteFunc(slices.Clone(nodes), func(n object.Node) bool { return !schedule.Available(n) })
	for from, to := range chosen {
		lost := hosts.find(from)
		i := slices.IndexFunc(available, func(n object.Node) bool { return strings.EqualFold(n.Name(), to) })
		if lost == nil {
			return hosts, fmt.Errorf("the backup has no host %s: without --replace, the restore lists its hosts before it asks", from)
		}
		if i < 0 {
			return hosts, fmt.Errorf("%s cannot take the place of %s: no host of that name is ready and active. See:\n    minictl node ls", to, from)
		}
		hosts.successors[lost.Name] = available[i]
	}

	for _, onlySameName := range []bool{true, false} {
		for _, lost := range hosts.lost {
			candidates := slices.DeleteFunc(slices.Clone(available), func(n object.Node) bool {
				// Workers are less trusted, so only the user may give a manager's data to a worker.
				exposesData := n.Worker && !lost.Worker
				return exposesData || (onlySameName && !strings.EqualFold(n.Name(), lost.Name))
			})
			if _, isMapped := hosts.successors[lost.Name]; !isMapped && len(candidates) > 0 {
				hosts.successors[lost.Name] = hosts.bestFor(lost, candidates, sizes)
			}
		}
	}
	if len(hosts.successors) < len(hosts.lost) {
		return hosts, errors.New("no manager is ready and active, and a worker takes a manager's data only if you say so: add --replace OLD=NEW")
	}
	return hosts, nil
}

// bestFor picks a lost host's successor. It prefers, in this order: enough disk space, the same architecture, the same
// role, the fewest lost hosts assigned so far, and the least data assigned so far.
func (h hostMap) bestFor(lost Host, candidates []object.Node, sizes map[string]int64) object.Node {
	penalty := func(isBad bool) int64 {
		if isBad {
			return 1
		}
		return 0
	}
	sortKey := func(n object.Node) []int64 {
		var load int64
		predecessors := h.predecessorsOf(n)
		for _, other := range predecessors {
			load += sizes[other.Name]
		}
		return []int64{
			penalty(n.Room != nil && *n.Room < load+sizes[lost.Name]),
			penalty(n.Description.Platform.Architecture != lost.Arch),
			penalty(n.Worker != lost.Worker),
			int64(len(predecessors)),
			load,
		}
	}
	return slices.MinFunc(candidates, func(a, b object.Node) int { return slices.Compare(sortKey(a), sortKey(b)) })
}

func (h hostMap) find(nameOrID string) *Host {
	for i, lost := range h.lost {
		if nameOrID != "" && (strings.EqualFold(lost.Name, nameOrID) || lost.ID == nameOrID) {
			return &h.lost[i]
		}
	}
	return nil
}

// successorOf returns the zero Node if the backup has no such host.
func (h hostMap) successorOf(nameOrID string) object.Node {
	if lost := h.find(nameOrID); lost != nil {
		return h.successors[lost.Name]
	}
	return object.Node{}
}

func (h hostMap) predecessorsOf(n object.Node) []Host {
	return slices.DeleteFunc(slices.Clone(h.lost), func(lost Host) bool { return h.successors[lost.Name].ID != n.ID })
}

// soleSuccessorOf is like successorOf, but returns the zero Node if the successor replaces several hosts. It is for
// settings that need two distinct hosts, such as a != constraint or the destination of a volume's copies.
func (h hostMap) soleSuccessorOf(nameOrID string) object.Node {
	if successor := h.successorOf(nameOrID); len(h.predecessorsOf(successor)) == 1 {
		return successor
	}
	return object.Node{}
}

func (h hostMap) rename(name string) string { return cmp.Or(h.successorOf(name).Name(), name) }

var hostConstraint = regexp.MustCompile(`(?i)^(\s*node\.(hostname|id)\s*([=!]=)\s*)(\S+)\s*$`)

// rewriteConstraints makes the constraints that name lost hosts name their successors.
func (h hostMap) rewriteConstraints(spec *swarm.ServiceSpec) {
	constraints := constraintsOf(spec)
	for i, constraint := range constraints {
		match := hostConstraint.FindStringSubmatch(constraint)
		if match == nil {
			continue
		}
		prefix, key, operator, value := match[1], match[2], match[3], match[4]
		successor := h.successorOf(value)
		if operator == "!=" {
			successor = h.soleSuccessorOf(value)
		}
		switch {
		case successor.ID == "":
		case strings.EqualFold(key, "id"):
			constraints[i] = prefix + successor.ID
		default:
			constraints[i] = prefix + successor.Name()
		}
	}
}

func constraintsOf(spec *swarm.ServiceSpec) []string {
	return cmp.Or(spec.TaskTemplate.Placement, &swarm.Placement{}).Constraints
}

// labelsFor returns a present host's labels, merged with the labels of the lost hosts that it replaces. If it replaces
// several, it inherits only labels that a constraint requires: a label that disabled the proxy on one lost host must
// not disable it on the only remaining host.
func (h hostMap) labelsFor(n object.Node, services []*object.Service) map[string]string {
	var constraints []string
	for _, service := range services {
		constraints = append(constraints, constraintsOf(&service.Spec)...)
	}

	labels := map[string]string{}
	predecessors := h.predecessorsOf(n)
	for _, lost := range slices.Backward(predecessors) { // the one with the most data wins
		for key, value := range lost.Labels {
			isAskedFor := slices.ContainsFunc(constraints, func(constraint string) bool {
				left, right, _ := strings.Cut(constraint, "==")
				return strings.EqualFold(strings.TrimSpace(left), "node.labels."+key) && strings.EqualFold(strings.TrimSpace(right), value)
			})
			isOfLostMachine := key == api.LabelEvacuated || key == api.LabelSSH || (key == api.LabelPublicAddress && value != api.NoPublicAddress)
			if isAskedFor || (len(predecessors) == 1 && !isOfLostMachine) {
				labels[key] = value
			}
		}
	}
	maps.Copy(labels, n.Spec.Labels)
	return labels
}
