package imagegc

import (
	"cmp"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/runtime/image"
)

// preparedGrace is how long an image from compose build or pull is kept for its deploy, even if disk space is short.
const preparedGrace = time.Hour

// expendable is an image that may be deleted for lack of space. A release counts as old if it precedes the stack's previous one.
type expendable struct {
	id         string
	names      []image.Name
	containers []image.User     // of replicas that have ended
	tagged     time.Time        // the latest of its names' times
	release    inuse.OldRelease // zero if no release needs it
}

// findExpendable returns the images that may be deleted, in order: unused images, and then images of old releases.
// Within each group, the oldest comes first.
func findExpendable(names []image.Name, usage inuse.Usage, users func(imageID string) []image.User, now time.Time) []expendable {
	namesOf := map[string][]image.Name{}
	for _, name := range names {
		namesOf[name.ID] = append(namesOf[name.ID], name)
	}

	// A name is Managed if minictl made it for a service. Any other name is a user's own, and protects the image.
	keepsImage := func(name image.Name) bool {
		return !name.Managed || name.Prepared && now.Sub(name.Tagged) < preparedGrace
	}
	// A stopped replica's container may be removed with its image. Other stopped containers belong to a user.
	needsImage := func(user image.User) bool { return user.Running || !user.Replica }

	var unused, ofReleases []expendable
	for id, own := range namesOf {
		containers := users(id)
		if slices.ContainsFunc(own, keepsImage) || slices.ContainsFunc(containers, needsImage) {
			continue
		}

		newest := slices.MaxFunc(own, func(a, b image.Name) int { return a.Tagged.Compare(b.Tagged) })
		img := expendable{id: id, names: own, containers: containers, tagged: newest.Tagged, release: usage.Old[id]}
		switch {
		case usage.Images[id] == inuse.NotNeeded:
			unused = append(unused, img)
		case img.release.Number != 0:
			ofReleases = append(ofReleases, img)
		}
	}

	byAge := func(a, b expendable) int {
		return cmp.Or(a.tagged.Compare(b.tagged), cmp.Compare(a.release.Number, b.release.Number), cmp.Compare(a.id, b.id))
	}
	slices.SortFunc(unused, byAge)
	slices.SortFunc(ofReleases, byAge)
	return slices.Concat(unused, ofReleases)
}
