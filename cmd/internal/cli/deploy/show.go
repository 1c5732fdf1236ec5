package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/route"
)

// showPlan prints what a deploy will do. skipped are the builds and pulls that a dry run has left out.
func (d *deployer) showPlan(stack string, p api.StackPlan, skipped []string, resources []resource, notes []string) {
	out := d.console.Out
	if !hasChanges(p) && len(skipped) == 0 && len(d.scheduleChanges) == 0 {
		fmt.Fprintf(out, "Plan for %s: no changes\n", stack)
	} else {
		fmt.Fprintf(out, "Plan for %s:\n", stack)
		d.showSteps(p, skipped, resources)
	}

	for _, note := range slices.Concat(notes, p.Notes) {
		fmt.Fprintln(out, "Note:", note)
	}
}

func (d *deployer) showSteps(p api.StackPlan, skipped []string, resources []resource) {
	out := d.console.Out
	for _, what := range skipped {
		verb, ref, _ := strings.Cut(what, " ")
		fmt.Fprintf(out, "  %-8s image %s, and update its services if it changes\n", verb, ref)
	}
	for _, r := range resources {
		if r.description != "" {
			fmt.Fprintf(out, "  %-8s %s\n", api.ActionCreate, r.description)
		}
	}
	for _, name := range p.Empty {
		fmt.Fprintf(out, "  %-8s volume %s (empty)\n", api.ActionCreate, name)
	}

	for _, c := range d.scheduleChanges {
		verb := api.ActionCreate
		if c.Ends() {
			verb = api.ActionRemove
		} else if c.Replaces {
			verb = api.ActionUpdate
		}
		fmt.Fprintf(out, "  %-8s %s\n", verb, c)
	}

	for _, st := range p.Steps {
		fmt.Fprintf(out, "  %-8s service %s\n", st.Action, st.Service)
		for _, why := range st.Why {
			fmt.Fprintf(out, "             %s\n", why)
		}
	}
}

// showAddresses prints where the stack's services answer.
func (d *deployer) showAddresses(s *stackState) {
	services := s.ownServices()
	slices.SortFunc(services, func(a, b swarm.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })

	w := tabwriter.NewWriter(d.console.Out, 0, 0, 3, ' ', 0)
	for _, v := range services {
		for _, a := range s.addressesOf(&v) {
			fmt.Fprintf(w, "  %s\t%s\t%s\n", v.Spec.Name, a, a.hosts)
		}
	}
	w.Flush()
}

// showRoutes prints the addresses of the stack's routes, once they answer.
func (d *deployer) showRoutes(ctx context.Context) {
	patience := route.Patience
	if d.returnWhenReady {
		patience = route.Haste
	}
	route.Await(ctx, d.cluster, d.console.Out, d.console.Err, d.deployed, patience)
}

func isDesired(t swarm.Task) bool {
	return t.DesiredState != swarm.TaskStateShutdown && t.DesiredState != swarm.TaskStateRemove
}

// taskWarnings returns what is wrong with replicas that run, such as a port that some host could not open.
func taskWarnings(s *stackState) (out []string) {
	for _, v := range s.ownServices() {
		for _, t := range s.tasksOf(&v) {
			if t.Status.State == swarm.TaskStateRunning && isDesired(t) && t.Status.Err != "" {
				out = append(out, v.Spec.Name+": "+t.Status.Err)
			}
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// address is a run of ports on which a service answers.
type address struct {
	ip          string
	first, last uint32
	protocol    network.IPProtocol
	hosts       string
}

func (a address) String() string {
	ports := strconv.Itoa(int(a.first))
	if a.last > a.first {
		ports += "-" + strconv.Itoa(int(a.last))
	}
	if a.protocol != network.TCP {
		ports += "/" + string(a.protocol)
	}
	return net.JoinHostPort(a.ip, ports)
}

// addressesOf returns where a service answers. The host that was asked stands for all.
func (s *stackState) addressesOf(v *swarm.Service) []address {
	var all []address
	for _, p := range v.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost {
			all = append(all, address{s.node(s.localNodeID).Status.Addr, p.PublishedPort, p.PublishedPort, p.Protocol, "and on every other host"})
		}
	}

	for _, t := range s.tasksOf(v) {
		if t.Status.State != swarm.TaskStateRunning || !isDesired(t) {
			continue
		}

		host := s.node(t.NodeID)
		for _, p := range t.Status.PortStatus.Ports {
			if p.PublishMode == swarm.PortConfigPublishModeHost && isOpenOnAllAddresses(v, p) {
				all = append(all, address{host.Status.Addr, p.PublishedPort, p.PublishedPort, p.Protocol, "on " + host.Description.Hostname})
			}
		}
		all = append(all, boundPorts(t, host.Description.Hostname)...)
	}
	return mergePortRanges(all)
}

func isOpenOnAllAddresses(s *swarm.Service, open swarm.PortConfig) bool {
	return slices.ContainsFunc(s.Endpoint.Spec.Ports, func(p swarm.PortConfig) bool {
		return p.PublishMode == open.PublishMode && p.TargetPort == open.TargetPort && cmp.Or(p.Protocol, network.TCP) == open.Protocol
	})
}

// boundPorts returns a task's ports that are open on one address.
func boundPorts(t swarm.Task, host string) (out []address) {
	o, _ := api.RunOptionsOf(t.Spec) // the daemon has accepted them
	for port, bindings := range o.HostConfig.PortBindings {
		for _, b := range bindings {
			n, err := strconv.ParseUint(b.HostPort, 10, 16)
			if err != nil || n == 0 { // the host has chosen
				chosen := find(t.Status.PortStatus.Ports, func(p *swarm.PortConfig) bool { return p.TargetPort == uint32(port.Num()) })
				if chosen == nil {
					continue
				}
				n = uint64(chosen.PublishedPort)
			}
			out = append(out, address{b.HostIP.String(), uint32(n), uint32(n), port.Proto(), "on " + host + " only"})
		}
	}
	return out
}

// mergePortRanges sorts addresses, and joins neighbouring ports into ranges.
func mergePortRanges(all []address) (out []address) {
	slices.SortFunc(all, func(a, b address) int {
		return cmp.Or(cmp.Compare(a.hosts, b.hosts), cmp.Compare(a.ip, b.ip), cmp.Compare(a.protocol, b.protocol), cmp.Compare(a.first, b.first))
	})

	for _, a := range all {
		if n := len(out) - 1; n >= 0 && out[n].ip == a.ip && out[n].protocol == a.protocol && out[n].hosts == a.hosts && out[n].last+1 >= a.first {
			out[n].last = a.last
		} else {
			out = append(out, a)
		}
	}
	return out
}
