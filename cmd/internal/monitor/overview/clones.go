package overview

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// findClones names the running copies of members.
func findClones(v View, add func(api.Finding)) {
	for _, c := range v.Status.Clones {
		add(problem.Clone.New(c.Of+" at "+c.Addr, api.Finding{
			On: c.Addr, Cure: "minictl cluster leave",
			Cause: fmt.Sprintf("The machine at %s is a copy of %s, and is kept out. Make it a host of its own, there, or switch it off.%s",
				c.Addr, c.Of, ifGone(v, c.Of)),
		}))
	}
}

func ifGone(v View, name string) string {
	if slices.ContainsFunc(v.Hosts, func(h Host) bool { return h.Name == name && h.Up() }) {
		return ""
	}
	return fmt.Sprintf(" If %s is gone for good, minictl cluster claim, there, puts the copy in its place.", name)
}
