// Package migrate converts what earlier releases have stored into today's form, so that no other package has to know an earlier one.
//
// There are two numbered lists. Those of the cluster's store are run by the leader before its other work, once all hosts have
// switched to this release, and on whatever a restore or a merge of partitions is about to write. Those of a host's own files are
// run by each daemon as it starts. Before an upgrade, both lists are tried on a copy, which yields the upgrade's plan.
//
// A migration must be repeatable: it may be killed between any two writes, and it changes nothing in data that has today's form.
// Add a new one at the end of its list, never remove one, and raise node.Protocol.
//
// A host's migration runs while the upgrade can still go back, so the previous release must be able to read what it writes.
package migrate
