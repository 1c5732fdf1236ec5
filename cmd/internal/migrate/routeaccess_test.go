package migrate

import (
	"slices"
	"strings"
	"testing"
)

func serviceWithRoutes(routes string) string {
	return `{"spec":{"Labels":{"io.minictl.routes":"` + routes + `"}}}`
}

func TestRouteAccessIsAnnounced(t *testing.T) {
	_, notes := migrateRecords(t, announceRouteAccess, map[string]string{
		"service/1": serviceWithRoutes("a.com:80,auth=team b.com:80,allow=::1 www.a.com,redirect=a.com"),
		"service/2": serviceWithRoutes("a.com/api:80 b.com/api:80 c.com:80,auth=off wiki.lan:80 nas.lan:80,allow=::1"),
	})
	want := []string{
		"auth=off to them: a.com/api.", "allow=off to them: b.com/api.", "allow=off to them: wiki.lan.", "names a secret: c.com.",
		"dotfiles to them: a.com, a.com/api, b.com, b.com/api, c.com, nas.lan, wiki.lan.",
	}
	if !slices.EqualFunc(slices.Collect(strings.Lines(notes)), want, strings.Contains) {
		t.Error(notes)
	}

	if _, notes := migrateRecords(t, announceRouteAccess, map[string]string{"service/1": `{"spec":{}}`}); notes != "" {
		t.Error(notes)
	}
}
