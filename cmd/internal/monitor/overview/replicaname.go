package overview

import (
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// hasReplica reports whether a host has the replica that compose calls name, such as shop-db-1.
func (s Service) hasReplica(host, name string) bool {
	if !s.InProject {
		return false
	}

	var hosts []string
	for _, r := range s.Replicas {
		hosts = append(hosts, r.Host)
	}
	for _, r := range s.Replicas {
		place := api.ReplicaPlace{IsJob: s.isJob, Host: r.Host, ServiceHosts: hosts}
		if !s.Global {
			place.Slot, _ = strconv.Atoi(strings.TrimPrefix(r.Name, s.Name+".")) // a global job has its host's name there, and slot 0
		}
		if r.Host == host && slices.Contains(place.Names(s.Stack, strings.TrimPrefix(s.Name, s.Stack+"_")), name) {
			return true
		}
	}
	return false
}
