package summary

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Store describes a cluster with an external store. hosts is 0 until this host is a member; away is why the store does
// not answer.
func Store(name string, hosts int, away error, down []string) []string {
	if hosts == 0 {
		out := []string{fmt.Sprintf("This host is not in the cluster of %s yet; it goes on trying.", name)}
		if away != nil {
			out = append(out, fmt.Sprintf("Now: %s.", apierror.Sentence(away)))
		}
		return append(out, "Containers on local networks work; none can be started on an overlay.")
	}

	all := fmt.Sprintf("%d hosts", hosts)
	if hosts == 1 {
		all = "One host"
	}
	out := []string{fmt.Sprintf("%s; %s holds the cluster's state.", all, name),
		"If it goes away, containers go on, but " + withoutLeader + " until it is back."}
	if away != nil {
		out = []string{fmt.Sprintf("%s; the store is unavailable: %s.", all, apierror.Sentence(away)),
			"Containers go on, but " + api.NeedsLeader + " until it is back."}
	}
	return append(out, down...)
}
