package composefile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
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

// noteForCluster adds a note that matters only with several hosts.
func (s *service) noteForCluster(format string, args ...any) {
	if !s.t.hasOneHost() {
		s.report.note(format, args...)
	}
}

func (t *translation) hasOneHost() bool { return value(t.site.ExistingData).HasOneHost }

// noteOn adds a note that is about some services, by their names in the files.
func (t *translation) noteOn(services []string, format string, args ...any) {
	for _, name := range services {
		t.app.Note(t.fullName(name), fmt.Sprintf(format, args...))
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
		{(*service).outlastsOnlyItsHost, "%s will not come back after an exit: to keep a service running, set restart: unless-stopped"},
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

// having returns the names of the services with replicas that have something: in the order of all, and as a sorted list.
func having(all []*service, has func(*service) bool) (names []string, list string) {
	for _, s := range all {
		if s.GetScale() > 0 && has(s) {
			names = append(names, s.Name)
		}
	}
	return names, strings.Join(slices.Sorted(slices.Values(names)), ", ")
}

func (s *service) staysDown() bool { return s.lifecycle().neverRestarts() && !s.outlastsOnlyItsHost() }

func (s *service) outlastsOnlyItsHost() bool {
	return s.lifecycle().neverRestarts() && s.lifecycle().hasPortsOrRoutes() && s.spec.Labels[api.LabelStaysDown] != "true"
}

// hasHealthCheck reports whether the files give the service a health check.
func hasHealthCheck(given *types.ServiceConfig) bool {
	h := healthcheck(given.HealthCheck)
	return h != nil && !slices.Equal(h.Test, []string{"NONE"})
}

func (s *service) splitsVolume() bool {
	return !s.t.hasOneHost() && s.placed() && (isGlobal(&s.spec) || s.GetScale() > 1) &&
		slices.ContainsFunc(s.needs.ties, func(t tie) bool { return t.kind == volume })
}

func (s *service) nameless() bool {
	return slices.ContainsFunc(s.NetworksByPriority(), func(key string) bool {
		return slices.Contains([]string{"macvlan", "ipvlan"}, s.t.model.Networks[key].Driver)
	})
}

func (s *service) ownsSecretFile() bool {
	return slices.ContainsFunc(fileReferences(s.t.Project, &s.ServiceConfig), func(r fileReference) bool {
		return r.declared.File != "" && (r.UID+r.GID != "" || r.Mode != nil)
	})
}

func (s *service) buildsOnePlatform() bool {
	return !s.t.hasOneHost() && len(value(s.Build).Platforms) > 1 && platformOf(s.t.Project, &s.ServiceConfig) == ""
}
