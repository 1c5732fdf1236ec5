// Package journal implements store.Store on an external store: etcd, Consul,
// ZooKeeper or any other [Remote].
//
// # One journal, not one key per key
//
// The external store holds a journal of transactions. Every host replays it
// into its own memstore. A writer appends an entry on condition that the
// journal has not grown. So the external store only provides the order.
// Conditions, prefix deletes, transaction IDs, watches and offline reads are
// the same code as under cluster/raft.
//
// Mapping keys one to one would not work, because the stores differ in what a
// transaction may hold. etcd takes 128 operations and 1.5 MiB, Consul 64
// operations and 512 KiB, ZooKeeper 1 MiB. Only etcd deletes by prefix within
// a transaction, and none remembers a transaction's ID. Leaving a cluster of
// 50 hosts frees a thousand addresses in one transaction.
//
// # Layout
//
// Below the prefix of the store's address:
//
//	head                           the number of the last entry, the journal's name, which snapshot there is
//	log/<number>                   one transaction; or, if it is large, the names of its parts
//	log/<number>.<name>.<part>     parts of an entry
//	snapshot/<number>.<name>.<part>  the state after an entry, in parts
//
// All values are JSON. Hosts compare-and-swap and watch head. An entry is
// written atomically with the head that counts it, so its number is the
// [store.Revision] of its changes. After a few hundred entries, the last writer
// writes a snapshot, points head to it and deletes the older entries. Every
// key carries an entry number, so the next snapshot can clean up after a crash.
//
// Values have version 1 until [Config.FormatKey] is first written, and version 2
// from that entry on.
//
// # Outages
//
// A host calls every few seconds. Once a call has failed, transactions and
// fresh reads are refused at once with ErrUnavailable, naming the store, until
// it answers again. The replica is kept in a file, so that it can be read after
// a restart without the store.
//
// A store that was emptied or rolled back is not followed, because addresses
// and names could be allocated twice. A host checks that its own last entry is
// still the journal's before it reads on. Requests fail with a [SetBackError]
// until the content is back, or [Store.Replace] has written a replica there.
package journal
