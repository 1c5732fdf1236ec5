package members

import (
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cmd/internal/api"
)

func wrongClocks(faults []clocks.Fault) (all []api.WrongClock) {
	for _, f := range faults {
		all = append(all, api.WrongClock{Evidence: string(f.Kind), Hosts: f.Hosts, Shows: f.Shows, Others: f.Others, Ahead: f.Ahead})
	}
	return all
}
