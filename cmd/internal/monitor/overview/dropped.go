package overview

import (
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// findDropped names the services that workers ran until they rejoined, once each.
func findDropped(hosts []Host, add func(api.Finding)) {
	var services []api.DroppedService
	on := map[string][]string{}
	for _, h := range hosts {
		if !h.Up() || h.Report == nil {
			continue
		}
		for _, s := range h.Report.Dropped {
			if on[s.Name] == nil {
				services = append(services, s)
			}
			on[s.Name] = append(on[s.Name], h.Name)
		}
	}

	for _, s := range services {
		where, left := strings.Join(on[s.Name], ", "), ""
		if len(s.Volumes) > 0 {
			left = " Its volumes stay: " + strings.Join(s.Volumes, ", ") + "."
		}

		add(problem.ServiceDropped.New(s.Name, api.Finding{
			Hosts:  on[s.Name],
			Cause:  fmt.Sprintf("A rejoin has stopped service %s (%s) on %s, because the cluster lacks it.%s", s.Name, s.Image, where, left),
			Advice: fmt.Sprintf("Create or deploy it again. If it is not needed, run minictl cluster rejoin --dismiss on %s.", where),
		}))
	}
}

// droppedByWorker returns what counts of a worker's list.
func droppedByWorker(list []api.DroppedService) (out []api.DroppedService) {
	for _, s := range untrusted.First(list, maxListed) {
		clean := api.DroppedService{Name: untrusted.Word(s.Name), Image: untrusted.Quote(s.Image)}
		for _, name := range untrusted.First(s.Volumes, maxListed) {
			clean.Volumes = append(clean.Volumes, untrusted.Word(name))
		}
		out = append(out, clean)
	}
	return out
}
