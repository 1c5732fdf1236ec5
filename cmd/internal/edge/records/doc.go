// Package records keeps the A and AAAA records of routes in step with the hosts that serve them, so that visitors are not sent to a
// host that is down.
//
//	keeper.go      the leader's loop, which runs the next two
//	monitor.go     knows the hosts. observer.go asks one, health.go judges it, and address.go guesses its public addresses
//	domain.go      reads and changes one domain's records. plan.go decides on them, caches.go knows when a change has arrived,
//	               report.go says how they stand, and proxied.go has the rules for Cloudflare's proxy
//	backend.go     the API's back end, on any manager. withdraw.go takes a host out before it goes away
//	responder.go   what each host answers to the leader
//	stored.go      the keys in the cluster's store
//
// An address is the cluster's own if a host has it, or if the domain's ledger lists it. The ledger is stored before each change at
// the provider. That write needs a quorum, and it lets a later leader remove the address of a host that has left.
package records
