package webui

import (
	"cmp"
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
)

// servicePage is the page of one service.
type servicePage struct {
	Name     string
	Service  *service // nil if the cluster has none of that name
	Findings []finding
	Routes   []route
	Releases []release // the deployed versions of its stack, the newest first
	Expiry   moment    // of a preview
}

// showService extracts one service's page from the content of the cluster's page. It returns nil for an empty name.
func showService(c content, name string) *servicePage {
	if name == "" {
		return nil
	}

	page := &servicePage{Name: name}
	for _, st := range c.Stacks {
		if i := slices.IndexFunc(st.Services, func(s service) bool { return s.Name == name }); i >= 0 {
			page.Service = &st.Services[i]
			page.Releases = st.History
			page.Expiry = st.Expiry
		}
	}
	// The cluster's page folds some routes and findings away, in the lists named Further. This page searches them too.
	page.Routes = slices.DeleteFunc(slices.Concat(c.Routes.Listed, c.Routes.Further), func(r route) bool { return r.Service != name })

	concerns := func(f api.Finding) bool { return f.Service == name }
	for _, f := range slices.Concat(c.First, c.Further) {
		if concerns(f.Finding) || slices.ContainsFunc(f.Effects, concerns) {
			page.Findings = append(page.Findings, f)
		}
	}
	return page
}

// addReleases gives each stack its history.
func (c content) addReleases(ctx context.Context, cfg Config) {
	for i, st := range c.Stacks {
		if st.Release != nil && !cfg.HasLogin {
			st.Release.Subject = ""
		}
		if st.Release == nil || cfg.Stack == nil {
			continue
		}

		stored := cfg.Stack(ctx, st.Name)
		running := cmp.Or(stored.Current(), &api.Release{}).Number
		for _, r := range slices.Backward(stored.Releases) {
			if !cfg.HasLogin {
				r.Subject = ""
			}
			c.Stacks[i].History = append(c.Stacks[i].History, release{Release: r, Age: past(c.At, r.Time), IsRunning: r.Number == running})
		}
	}
}

// EarlierRunning returns the release that runs, if that is not the last one.
func (s stack) EarlierRunning() *release {
	if i := slices.IndexFunc(s.History, func(r release) bool { return r.IsRunning }); i > 0 {
		return &s.History[i]
	}
	return nil
}
