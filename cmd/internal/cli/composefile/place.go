package composefile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// tie is something that services can share only on one host.
type tie struct {
	kind tieKind
	name string
}

type tieKind int

const (
	volume    tieKind = iota // the cluster keeps its single replicas together
	copied                   // a volume that is filled from the folder
	memory                   // a tmpfs volume, which the cluster binds nobody to
	namespace                // of the named service, or its volumes
)

// hostNeeds records what limits the choice of a service's host.
type hostNeeds struct {
	reason     string // why it needs the one machine, such as "it mounts /srv"
	ties       []tie  // what it shares with whoever is on its host
	usesFolder bool   // it has a relative mount that does not travel
	paths      []hostPath
	// readsHomePath is set if it must run on the home even where its constraints allow other hosts.
	readsHomePath bool

	// isParticular is set if not every host has what it needs. Each host has a socket, a network and a gateway.
	isParticular            bool
	usesSocket, usesGateway bool

	homeMounts []HomeMount
}

// need records the first reason why the service needs the one machine.
func (n *hostNeeds) need(applies bool, reason string) {
	if applies {
		n.needAnyHost(reason)
		n.isParticular = true
	}
}

// needAnyHost is need for something that every host has, and that is of use only beside the project's other services.
func (n *hostNeeds) needAnyHost(reason string) { n.reason = cmp.Or(n.reason, reason) }

// usePath keeps the service on the host that has a mount's files.
func (n *hostNeeds) usePath(v types.ServiceVolumeConfig, source, reason string) {
	n.need(true, reason)
	n.paths = append(n.paths, hostPath{source, !v.ReadOnly})
}

func (n *hostNeeds) has(t tie) bool { return slices.Contains(n.ties, t) }

// isPlaced reports whether the files say where the service runs, or that its replicas are to be on several hosts. Within constraints,
// the cluster itself keeps replicas with their data, and together.
func isPlaced(given *types.ServiceConfig, spec *swarm.ServiceSpec) bool {
	p := value(given.Deploy).Placement
	return isGlobal(spec) || len(p.Constraints) > 0 || given.GetScale() > 1 && (len(p.Preferences) > 0 || p.MaxReplicas > 0)
}

func (s *service) placed() bool { return isPlaced(&s.ServiceConfig, &s.spec) }

// place gives each service its placement: the files' own, or one host where one machine is needed.
func (t *translation) place(all []*service) {
	t.spread(all)
	machines := t.machines(all)
	for _, group := range groups(all, (*service).tiedTo) {
		why, inherited := together(group), constraintsOf(group)
		for _, s := range group {
			s.spec.TaskTemplate.Placement = s.placement()
			constraints := &s.spec.TaskTemplate.Placement.Constraints

			switch reason := s.reason(group, why, len(inherited) > 0); {
			case s.placed() && s.needs.readsHomePath:
				s.noteForCluster("%s runs on %s, because %s", s.Name, t.site.Home, s.needs.reason)
			case s.placed() && s.needs.usesFolder && (t.site.Folder != "" || HostOf(*constraints) == ""):
				s.noteForCluster("%s places itself, but only %s has the relative mounts that stay: other hosts lack their files", s.Name, t.site.Home)
			case s.placed():
			case reason != "":
				s.keepOn(machines[s], reason)
			case len(inherited) > 0:
				*constraints = inherited
				s.noteForCluster("%s gets the constraints %s, because it shares a volume or a namespace", s.Name, strings.Join(inherited, ", "))
			}
			s.seedOn(cmp.Or(HostOf(*constraints), machines[s]))

			host := machines[s]
			if s.placed() {
				host = cmp.Or(HostOf(*constraints), t.site.Home)
			}
			t.app.NeedsHome = t.app.NeedsHome || s.needsMachine() && !isGlobal(&s.spec) && host == t.site.Home
		}
	}
}

// keySpread at the top of the files gives api.LabelSpread to each service that does not set it.
const keySpread = "x-spread"

func (t *translation) spread(all []*service) {
	var isSpread bool
	switch given := t.model.Extensions[keySpread]; given.(type) {
	case nil, map[string]any, []any: // the user's own block of that name
	default:
		var err error
		if isSpread, err = strconv.ParseBool(fmt.Sprint(given)); err != nil {
			t.problems.refuse([]string{keySpread}, "want true or false, not %v", given)
		}
	}

	for _, s := range all {
		if isSpread && s.spec.Labels[api.LabelSpread] == "" {
			s.spec.Labels[api.LabelSpread] = "true"
		}
	}
}

// keepOn constrains the service to a host, or to the project's if host is empty.
func (s *service) keepOn(host, reason string) {
	t := s.t
	isElsewhere := host != "" && host != t.site.Home
	if host == "" {
		host = t.projectHost()
	}
	s.spec.TaskTemplate.Placement.Constraints, s.atHome = []string{onHost + host}, true
	if isElsewhere && (len(s.needs.paths) > 0 || len(value(t.site.ExistingData).volumeHosts(s)) > 0) {
		s.noteForCluster("%s stays with its data on %s, because %s", s.Name, host, reason)
		return
	}

	t.app.WritesHostPaths = t.app.WritesHostPaths || slices.ContainsFunc(s.needs.paths, func(p hostPath) bool { return p.written })
	s.noteForCluster("%s runs on %s, because %s", s.Name, host, reason)
}

// seedOn has the volumes of the service's relative mounts filled on the host where it will run, or on the project's if host is empty.
func (s *service) seedOn(host string) {
	for _, tie := range s.needs.ties {
		if tie.kind != copied || s.t.folder.hosts[tie.name] != "" {
			continue
		}
		if host == "" {
			host = s.t.projectHost()
		}
		s.t.folder.hosts[tie.name] = host
	}
}

// reason returns why a service that the files do not place needs one machine, or "".
func (s *service) reason(group []*service, why string, constrained bool) string {
	if s.needs.reason != "" {
		return s.needs.reason
	}
	if i := slices.IndexFunc(group, func(o *service) bool { return o.needs.reason != "" && !o.placed() }); i >= 0 {
		return "it must be on one host with " + group[i].Name
	}
	if constrained && s.GetScale() <= 1 {
		return ""
	}
	return why
}

// groups returns the sets of services that are related, directly or through others.
func groups(all []*service, related func(a, b *service) bool) (out [][]*service) {
	seen := map[*service]bool{}
	for _, first := range all {
		if seen[first] {
			continue
		}
		seen[first] = true

		group := []*service{first}
		for i := 0; i < len(group); i++ {
			for _, s := range all {
				if !seen[s] && related(s, group[i]) {
					seen[s], group = true, append(group, s)
				}
			}
		}
		out = append(out, group)
	}
	return out
}

func (s *service) tiedTo(o *service) bool { return slices.ContainsFunc(s.needs.ties, o.needs.has) }

// together returns why only a constraint keeps a group on one host, or "" if the cluster does that itself. It does for single
// replicas that all have one thing in common: whichever comes first chooses the host, and the others follow.
func together(group []*service) string {
	var ties []tie
	for _, s := range group {
		if s.GetScale() > 1 && len(s.needs.ties) > 0 && !s.placed() {
			return "the replicas of " + s.Name + " must all see " + s.needs.ties[0].name
		}
		ties = appendNew(ties, s.needs.ties...)
	}
	if len(group) == 1 {
		return ""
	}

	hasCopy := slices.ContainsFunc(ties, func(t tie) bool { return t.kind == copied })
	for _, t := range ties {
		common := !slices.ContainsFunc(group, func(s *service) bool { return !s.needs.has(t) })
		if common && (t.kind == copied || t.kind == volume && !hasCopy || t.kind == namespace && len(ties) == 1) {
			return ""
		}
	}

	var names []string
	for _, s := range group {
		names = append(names, s.Name)
	}
	return "shared volumes or namespaces tie " + strings.Join(names, ", ") + " together"
}

// constraintsOf returns the constraints of a group's single replicas, which the others must be able to follow.
func constraintsOf(group []*service) (all []string) {
	for _, s := range group {
		if !isGlobal(&s.spec) && s.GetScale() <= 1 {
			all = appendNew(all, s.constraints()...)
		}
	}
	return all
}

// constraints returns those of the files, narrowed to the home if only that has a path which the service reads.
func (s *service) constraints() []string {
	given := s.deploy().Placement.Constraints
	if s.placed() && s.needs.readsHomePath && HostOf(given) == "" {
		return append(slices.Clip(given), onHost+s.t.site.Home)
	}
	return given
}

func (s *service) placement() *swarm.Placement {
	given := s.deploy().Placement
	out := &swarm.Placement{Constraints: s.constraints(), MaxReplicas: given.MaxReplicas}
	for _, p := range given.Preferences {
		out.Preferences = append(out.Preferences, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: p.Spread}})
	}

	for _, c := range given.Constraints {
		if !strings.Contains(c, "==") && !strings.Contains(c, "!=") {
			s.report.refuse("deploy.placement.constraints", "%q is not a constraint: write KEY==VALUE or KEY!=VALUE", c)
		}
	}
	return out
}
