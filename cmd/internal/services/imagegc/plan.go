package imagegc

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/runtime/image"
)

// plan lists the changes to a host's image names. A name is a tag or a digest reference, and is "managed" if it was made
// for a service.
type plan struct {
	setTag   []image.ReleaseTag // tags to point at a release's image
	setStack []image.Name       // names that change their stack or cease to be Prepared, each with its new Stack
	untag    []image.Name       // tags to remove, while the image stays under its digest
	drop     []image.Name       // names to remove; an image is deleted with its last name

	keptForContainer bool // some image stays only because a container on this host uses it
	keptTemporarily  bool // some image stays only until a task or a deploy ends
}

// newPlan compares a host's names with the cluster's usage of them.
func newPlan(names []image.Name, usage inuse.Usage, hasContainers func(imageID string) bool) plan {
	var p plan
	changedTags := p.planReleaseTags(names, usage.Tags)
	for _, name := range names {
		if name.Managed && !slices.Contains(changedTags, name.Ref) {
			p.planName(name, usage, hasContainers)
		}
	}
	return p
}

// planReleaseTags points each tag at the image that a release has most recently built or pulled for it. It returns the
// tags that change.
func (p *plan) planReleaseTags(names []image.Name, tags []image.ReleaseTag) (changedTags []string) {
	newestFirst := slices.Clone(tags)
	slices.SortStableFunc(newestFirst, func(a, b image.ReleaseTag) int { return b.Since.Compare(a.Since) })

	seen := map[string]bool{}
	for _, wanted := range newestFirst {
		tag := image.TagOf(wanted.Ref)
		// Without a date, no deploy has built or pulled the tag, so the stack has no right to move it.
		if seen[tag] || wanted.Since.IsZero() {
			continue
		}
		seen[tag] = true

		var local image.Name // stays zero if this host lacks the tag
		if i := slices.IndexFunc(names, func(n image.Name) bool { return n.Ref == tag }); i >= 0 {
			local = names[i]
		}

		// A tag that a user or another stack has set after the release stays.
		isOverridden := local.Stack != wanted.Stack && !wanted.Since.After(local.Tagged)
		if local.Is(wanted.Ref) || isOverridden {
			continue
		}

		hasImage := slices.ContainsFunc(names, func(n image.Name) bool { return n.Is(wanted.Ref) })
		switch {
		case hasImage:
			p.setTag = append(p.setTag, wanted)
			changedTags = append(changedTags, tag)
		case local.Stack != "":
			// The tag is outdated. Without it, `minictl run` fetches the release's image from another host.
			p.untag = append(p.untag, local)
			changedTags = append(changedTags, tag)
		}
	}
	return changedTags
}

// planName decides whether a managed name stays, and which stack it belongs to.
func (p *plan) planName(name image.Name, usage inuse.Usage, hasContainers func(imageID string) bool) {
	if stack := stackWithTag(name, usage.Tags); stack != "" {
		p.planStack(name, stack)
		return
	}
	if name.Stack != "" && !slices.Contains(usage.Deployed, name.Stack) {
		// The stack was removed. Its last tags stay, as after `docker compose down`.
		return
	}
	if slices.Contains(usage.Claimed, name.Ref) {
		// A running deploy keeps a new build under this temporary tag.
		p.keptTemporarily = true
		return
	}

	if name.Prepared && usage.Images[name.ID] != inuse.Lasting {
		return // its deploy is yet to come
	}

	switch usage.Images[name.ID] {
	case inuse.NotNeeded:
		if !hasContainers(name.ID) {
			p.drop = append(p.drop, name)
			return
		}
		p.keptForContainer = true
	case inuse.Temporary:
		p.keptTemporarily = true
	case inuse.Lasting:
	}

	if image.IsPending(name.Ref) {
		// The image stays, but the deploy that gave it this temporary tag has ended.
		p.untag = append(p.untag, name)
		return
	}
	p.planStack(name, "")
}

// planStack makes a name belong to a stack, or to none for "".
func (p *plan) planStack(name image.Name, stack string) {
	if name.Stack != stack || name.Prepared {
		name.Stack = stack
		p.setStack = append(p.setStack, name)
	}
}

// stackWithTag returns a stack whose current release has the same tag for the same image as name, or "". Of several such
// stacks it prefers the one that name belongs to already.
func stackWithTag(name image.Name, tags []image.ReleaseTag) string {
	var stack string
	for _, tag := range tags {
		matches := name.Is(tag.Ref) && image.TagOf(tag.Ref) == name.Ref
		if matches && (stack == "" || tag.Stack == name.Stack) {
			stack = tag.Stack
		}
	}
	return stack
}
