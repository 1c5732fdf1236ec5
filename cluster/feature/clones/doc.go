// Package clones keeps a copy of a host's disk from being taken for the host.
//
// A machine has reason to doubt that it is the host if its marks are not those on its disk, if it starts at another address, or
// if a manager refuses it as a copy. It then closes its port and its store, and asks the members. While it is closed, whatever
// answers with its key is another machine. That is proof, where gossip would only be hearsay, and it cannot make copies of both.
//
//	another daemon answers, or it was found out before   it is a copy, and stays one
//	only the address is new                              it is the host at once
//	the machine is new                                   it is the host after a minute in which the members hear nothing of the old one
//
// A machine that becomes the host counts one more move in the node's record, and replaces the tunnel's key. So the old machine
// is the copy if it ever returns.
//
// A copy keeps telling the members of itself. They name it while it does, and remember its marks in case it forgets.
package clones
