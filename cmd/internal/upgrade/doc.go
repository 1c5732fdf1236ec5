// Package upgrade moves a host from one protocol to the next, together with the other hosts of its cluster.
//
// Installing a program changes nothing: while the host's data belongs to a release of another protocol, the program executes that
// release's daemon, which is still unpacked on the host. The user then orders the switch, on all hosts for the same moment.
//
// The switch is a two-phase commit. Each new daemon starts on probation. It keeps containers, networks and names going, but changes
// nothing, and writes nothing that the previous release cannot read. Once all hosts are healthy, the leader has each promise to stay,
// and raises the protocol in the store. After that no host goes back, and the leader runs the migrations. A host that has not
// promised goes back whenever it likes; one that has must first veto the switch in the store, and find the protocol as it was. Going back is executing
// the previous daemon on the same data, so it restores nothing and loses nothing.
//
// # Files
//
// The state is in which files exist below the data root. The two steps that must succeed on a full disk, staying and going back, are
// a rename and a removal.
//
//	release.json            the release that the data belongs to
//	upgrade/order.json      the switch that the user has ordered, until it has failed or the store is migrated
//	upgrade/promise.json    the next release.json, once this host has promised
//	upgrade/failure         why the host last went back
package upgrade
