// Package networks creates, lists and removes networks, and creates and removes endpoints through their drivers.
//
// Package catalog stores the network records, package leases tracks the addresses in use, and package endpoints decides
// which endpoints a container should have.
//
// # Types
//
// Each type depends only on types further down this list.
//
//   - [Networks] holds the other types, and dispatches create, update and remove requests.
//   - [PerHost] manages swarm-scoped networks of which each host creates its own instance.
//   - [Global] manages the networks that span hosts, in the cluster's store.
//   - [Local] manages the networks that exist only on this host.
//   - [Plugins] retries failed deletes, sends plugins the cluster's members, and checks their health.
//   - [Attachments] creates, removes and tracks this host's endpoints in the kernel.
//   - [Addresses] allocates endpoint addresses, and pools from IPAM plugins.
//   - [Subnets] chooses subnets from the address pools.
//   - [Routes] compares subnets with the hosts' routes and addresses.
//   - [Reader] lists, inspects and looks up networks.
//   - requestParser turns create requests into network records.
//   - pendingDeletes stores the deletes that plugins missed.
//   - [Drivers] finds a network's driver and IPAM plugin.
//   - [Events] publishes Docker events.
//
// # Locks
//
// Local and Attachments share one mutex, because removing a network and joining it must exclude each other. Plugins
// may hang, so endpoints join and leave their networks without that mutex. The mutex of pendingDeletes comes last.
package networks
