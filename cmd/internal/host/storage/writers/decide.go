// Package writers decides whether a container may start on storage that other containers write to. It does no I/O.
//
// The container that is about to start is the newcomer, and one that runs is a holder. The newcomer is a second server if a holder's
// server has files open for writing, and the newcomer would run the same server on those files. The holder is judged by its processes.
// The newcomer has none yet, so it is judged by its command line and the shell scripts that this leads to (command.go).
//
// server.go has the rule for any program. database.go has a more exact one for the common databases.
package writers

import (
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/volume"
)

// StartupTime is how long a server may take to open its files. Until then, a holder without open files proves nothing.
const StartupTime = 10 * time.Second

// Decide returns a *volume.BusyError if the newcomer must not start now. Otherwise it returns a warning if the newcomer shares storage
// with a container from outside its project.
func Decide(newcomer *Container, running []*Container) (warnings []string, err error) {
	holders := slices.DeleteFunc(slices.Clone(running), func(holder *Container) bool {
		shares := slices.ContainsFunc(holder.Mounts, newcomer.overlaps)
		return !shares || holder.consents() || newcomer.consents()
	})

	// This comes first and reads no processes, because a newcomer holds up other newcomers for as long as it is being judged.
	for _, holder := range holders {
		shared, sharesData := holder.sharedMount(newcomer)
		if sharesData && holder.isBeingStarted() && isTooEarlyToTell(newcomer, holder, holders) {
			return nil, busy(volume.Undecided, holder, shared, "is being started, perhaps with the same server: try again")
		}
	}

	for _, holder := range holders {
		if found := findConflict(newcomer, holder); found != nil {
			why := fmt.Sprintf("a second %s there would damage the data: %s", found.program, advice(newcomer, holder))
			return nil, busy(volume.SecondServer, holder, *holder.mountOf(found.file), why)
		}
	}

	for _, holder := range holders {
		shared, sharesData := holder.sharedMount(newcomer)
		if sharesData && isTooEarlyToTell(newcomer, holder, holders) {
			return nil, busy(volume.Undecided, holder, shared, "has only just started, perhaps with the same server: try again")
		}
	}

	for _, holder := range holders {
		sameService := holder.service() != "" && holder.service() == newcomer.service()
		shared, sharesData := newcomer.sharedMount(holder)
		if sharesData && !sameService && !sameProject(newcomer, holder) {
			return []string{fmt.Sprintf("container %s can also write to %s", holder.Spec.Name, volume.Describe(shared.Source))}, nil
		}
	}
	return nil, nil
}

// conflict is the evidence of a second server.
type conflict struct {
	program string
	file    string // a file or directory that both servers would use, as the holder sees it
}

func findConflict(newcomer, holder *Container) *conflict {
	if holder.isBeingStarted() { // its start may yet fail
		return nil
	}

	if sharesOnPurpose(newcomer, holder) {
		if !holder.startsExclusiveDatabase() {
			return nil
		}
		return findSecondDatabase(newcomer, holder)
	}

	if found := findSecondDatabase(newcomer, holder); found != nil {
		return found
	}
	return findSecondServer(newcomer, holder)
}

// isTooEarlyToTell reports whether the holder may be about to open files on which the newcomer would then be a second server.
func isTooEarlyToTell(newcomer, holder *Container, holders []*Container) bool {
	switch {
	case holder.Age >= StartupTime:
		return false
	case sharesOnPurpose(newcomer, holder) && !holder.startsExclusiveDatabase():
		return false
	case holder.isBeingStarted():
		return true
	}

	if slices.ContainsFunc(holder.Commands(), Command.isDatabase) {
		return mayBecomeSecondDatabase(newcomer, holder)
	}

	// Otherwise many services with one command would start one by one, each StartupTime after the last.
	provedHarmless := slices.ContainsFunc(holders, func(older *Container) bool {
		isAlike := sameCommandLine(older, holder) && sameImage(older, holder)
		return older.Age >= StartupTime && isAlike && !older.hasShownItsData(newcomer)
	})
	return !provedHarmless && mayBecomeSecondServer(newcomer, holder)
}

// isBeingStarted reports whether the holder is about to get its process. A start that hangs must not hold up the others.
func (c *Container) isBeingStarted() bool { return !c.Started && c.Age < StartupTime }

// sharesOnPurpose reports whether the user has asked for the same thing twice: both are replicas of one service, or were run by hand.
func sharesOnPurpose(a, b *Container) bool { return a.service() == b.service() }

func busy(kind volume.BusyKind, holder *Container, m Mount, why string) error {
	writer := volume.Writer{ID: holder.Spec.ID, Name: holder.Spec.Name, Labels: holder.Spec.Config.Labels, Source: m.Source}
	return &volume.BusyError{Kind: kind, Writer: writer, Why: why}
}

// advice tells the user how to get by with one server, and how to consent to two.
func advice(newcomer, holder *Container) string {
	var remedy string
	switch {
	case newcomer.isOneOff():
		remedy = "give compose run another command, or use compose exec"
	case !holder.isReplica():
		remedy = "first run minictl stop " + holder.Spec.Name
	case Replica(holder.Spec) == Replica(newcomer.Spec):
		remedy = "give the service the update order stop-first"
	case holder.service() == newcomer.service():
		remedy = "run one replica, or give each its own volume"
	case sameProject(newcomer, holder):
		remedy = "if the files no longer have " + holder.service() + ", deploy with --prune"
	case holder.project() != "" && newcomer.project() != "":
		remedy = "if the project was renamed, first run minictl stack rm " + holder.project()
	default:
		remedy = "first run minictl service scale " + holder.service() + "=0"
	}
	return fmt.Sprintf("%s; to run both, set the container label %s=true", remedy, api.LabelSharedData)
}

// SharedWithoutConsent returns a mount of a with data that b can write to as well, unless one of them has the label of consent.
func SharedWithoutConsent(a, b *Container) (Mount, bool) {
	shared, sharesData := a.sharedMount(b)
	return shared, sharesData && !a.consents() && !b.consents()
}
