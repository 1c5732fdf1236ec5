// Package daily times the commands that people type every day, beside the tools that those commands replace.
//
// A [Part] is a script of commands, such as those on images. It runs at a usual and a tenfold size, once through each of its
// [Interface]s and once on the peer. Each of these runs is a [Session] with a lab of its own, so a part cleans nothing up,
// and one side's background work never slows the other. The sessions of a round draw the same input from the seed.
//
// A part names what it times with a [Row]. The table sets a row's times beside the peer's row of the same title. A quick
// command is timed several times in one session, with [Session.Repeat].
//
// To add a part, write a file like containers.go, and list the part in [Parts].
package daily
