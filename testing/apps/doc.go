// Package apps tests programs that were written for Swarm, unchanged, on a cluster in the lab. Run it with make test-apps.
package apps
