// Package nl wraps rtnetlink and network namespaces. It is the only importer of vishvananda/netlink.
//
// A Conn stays bound to the namespace it was opened in, so its calls need no setns. Work that netlink cannot do, such
// as sysctls and raw frames, goes through Enter. Enter never returns a thread to the scheduler while it is in the wrong
// namespace.
//
// The setters replace instead of add, which makes them idempotent. Interrupted dumps (NLM_F_DUMP_INTR) are retried,
// because a partial dump would look like missing entries.
package nl
