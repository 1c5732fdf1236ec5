package endpointsync

import "time"

// Ages returns, for each other live member by name, how long it has lacked a change to this host's endpoint
// records. The age is zero for a member that has acknowledged every change.
func (r *Replicator) Ages() map[string]time.Duration {
	live := r.host.Live()
	ages := make(map[string]time.Duration, len(live))
	for _, n := range live {
		ages[n.Name] = 0
		if since, lacks := r.lags.since(n.ID); lacks {
			ages[n.Name] = time.Since(since)
		}
	}
	return ages
}
