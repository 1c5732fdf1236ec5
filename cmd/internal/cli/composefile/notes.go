package composefile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// NotesOn returns the notes that are worth saying when the services with these full names change. The others were said before.
func (a *Application) NotesOn(changed []string) []string {
	return slices.DeleteFunc(slices.Clone(a.Notes), func(note string) bool {
		subjects := a.subjects[note]
		return len(subjects) > 0 && !slices.ContainsFunc(subjects, func(name string) bool { return slices.Contains(changed, name) })
	})
}

// IsLasting reports whether a note is about services' settings, rather than about one deploy.
func (a *Application) IsLasting(note string) bool { return len(a.subjects[note]) > 0 }

// note adds a note that is about the service.
func (s *service) note(format string, args ...any) { s.t.noteOn([]*service{s}, format, args...) }

// noteForCluster adds a note that matters only with several hosts.
func (s *service) noteForCluster(format string, args ...any) {
	if !s.t.hasOneHost() {
		s.note(format, args...)
	}
}

func (t *translation) hasOneHost() bool { return value(t.site.ExistingData).HasOneHost }

// noteOn adds a note that is about some services.
func (t *translation) noteOn(subjects []*service, format string, args ...any) {
	for _, s := range subjects {
		t.app.Note(t.fullName(s.Name), fmt.Sprintf(format, args...))
	}
}

// Note adds a note that is about the service with a full name.
func (a *Application) Note(service, text string) {
	if a.subjects == nil {
		a.subjects = map[string][]string{}
	}
	a.Notes, a.subjects[text] = appendNew(a.Notes, text), appendNew(a.subjects[text], service)
}

// noteTraps says where the files will not do what they do under compose on one machine, once for all services concerned.
func (t *translation) noteTraps(all []*service) {
	for _, trap := range []struct {
		has  func(*service) bool
		text string
	}{
		{(*service).staysDown, "%s will not come back after an exit, a reboot or the loss of a host: to keep a service running, set restart: unless-stopped"},
		{(*service).splitsVolume, "the replicas of %s share a volume only within a host: each host has its own, with other data"},
		{(*service).nameless, "the names of %s do not resolve on a macvlan or ipvlan network: use addresses, or add a network without a driver"},
		{(*service).ownsSecretFile, "uid, gid and mode apply to the secrets and configs of %s, where compose ignores them for a file"},
	} {
		concerned, names := having(all, trap.has)
		t.noteOn(concerned, trap.text, names)
	}

	for _, s := range all {
		s.noteLosses()
	}

	concerned, names := having(all, (*service).buildsOnePlatform)
	t.noteOn(concerned, "of the platforms of %s, only the building host's is built: hosts of another cannot run the image", names)
}

// having returns the services with replicas that have something, and a list of their names.
func having(all []*service, has func(*service) bool) ([]*service, string) {
	var names []string
	concerned := xslices.Filter(all, func(s *service) bool { return s.GetScale() > 0 && has(s) })
	for _, s := range concerned {
		names = append(names, s.Name)
	}

	slices.Sort(names)
	return concerned, strings.Join(names, ", ")
}

func (s *service) staysDown() bool {
	return !s.job() && s.spec.TaskTemplate.RestartPolicy.Condition == swarm.RestartPolicyConditionNone
}

// checked reports whether the files give the service a health check.
func (s *service) checked() bool {
	h := healthcheck(s.HealthCheck)
	return h != nil && !slices.Equal(h.Test, []string{"NONE"})
}

func (s *service) splitsVolume() bool {
	return !s.t.hasOneHost() && s.placed() && (s.global() || s.GetScale() > 1) && slices.ContainsFunc(s.ties, func(t tie) bool { return t.kind == volume })
}

func (s *service) nameless() bool {
	return slices.ContainsFunc(s.NetworksByPriority(), func(key string) bool {
		return slices.Contains([]string{"macvlan", "ipvlan"}, s.t.model.Networks[key].Driver)
	})
}

func (s *service) ownsSecretFile() bool {
	return slices.ContainsFunc(s.references(), func(r fileReference) bool {
		return r.declared.File != "" && (r.UID+r.GID != "" || r.Mode != nil)
	})
}

func (s *service) buildsOnePlatform() bool {
	return !s.t.hasOneHost() && len(value(s.Build).Platforms) > 1 && s.platform() == ""
}
