// Package store defines the Store: a small, ordered, transactional map of
// strings to bytes that every host of a cluster agrees on.
//
// # What it is for
//
// It holds what needs consensus: which networks exist, who owns an address,
// which keys and tokens are valid. Data that changes often and has one owner,
// such as a host's containers and liveness, stays out, because every write costs
// a round of consensus and a write to disk.
//
// # Words
//
//   - A key is a path without a leading slash, "address/9f3a/10.0.1.2". The
//     slash means nothing to the store; a prefix is a prefix of bytes, so
//     callers end a prefix with "/" unless they mean otherwise.
//   - A value is opaque. By convention it is JSON.
//   - A [Revision] numbers the states of the whole store. It grows with every
//     transaction that changes something, though not necessarily by one.
//   - A [Pair] carries the revision of its last write. That number is what a
//     condition compares: it is the version of the key.
//   - The leader is the host that orders the transactions. A replica is what
//     this host has applied so far: a true past state, never a mixture.
//
// # Changing something: read, decide, compare and swap
//
// There are no locks. A caller reads, decides, and makes its [Txn] conditional
// on what it read. After a conflict, [Update] has it start over:
//
//	_, err := store.Update(ctx, s, func() (store.Txn, error) {
//		pairs, _, err := s.Range(ctx, "address/9f3a/", true)
//		key := "address/9f3a/" + lowestFree(pairs)
//		return store.Txn{
//			If:   []store.Cond{{Key: key}}, // Rev 0: nobody has it
//			Then: []store.Op{{Key: key, Value: owner}},
//		}, err
//	})
//
// A transaction is applied whole or not at all, in the same order on every
// host, and readers never see half of it.
//
// # When the answer gets lost
//
// ErrUnavailable from Txn means that no leader answered. It does not mean that
// nothing happened: the leader may have died between writing and answering. A
// caller that must know asks again with the same [Txn.ID]; the store applies a
// transaction with an ID it remembers only once and repeats the first answer.
// Within one call of Txn a backend does this by itself.
//
// # Reading
//
// Range with fresh false reads this host's replica: always answered, never
// waits for the network, possibly behind. Range with fresh true is
// linearizable: it sees every transaction whose Txn returned before the Range
// began, on whatever host. Watch follows the replica.
//
// # Backends
//
// memstore, in one process and without a disk, is the reference. Package raft
// is the default. journal runs on etcd, consul or zk, which external selects
// by address. stable wraps a backend so that it can be replaced. history
// tells whether two replicas have applied the same transactions.
//
// Every backend must pass the suite in storetest. A difference between two
// backends is a bug in one of them or a missing check in the suite.
package store
