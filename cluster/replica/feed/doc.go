// Package feed is the store of a worker: a filtered copy that a manager keeps up to date.
//
// The Server on each manager passes its replica through an authz.View and streams the differences. It reads and compares
// each state once for all workers, and runs a worker's filters only if they read a key that has changed. That stream is the only
// way in which stored data reaches a worker. A fresh read asks the leader for its revision, and waits until the stream has
// delivered that. Writes go to the leader, which authorizes them.
//
// The Follower on a worker reads the leader's stream. Heartbeats in the stream show that the leader is alive. With an
// external store every manager counts as a leader. When the stream ends or falls silent, the Follower asks all managers
// for their status. If no reachable manager leads, the Follower fetches the newest state that any of them has.
//
// The copy is saved in a file, so that tasks come back after a reboot without a manager. Secrets in it are sealed with a key
// of the worker's own.
package feed
