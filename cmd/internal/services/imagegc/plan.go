package imagegc

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/runtime/image"
)

// plan is what a host does with its names.
type plan struct {
	setTag   []image.ReleaseTag
	setStack []image.Name // each with its new Stack
	untag    []image.Name
	drop     []image.Name

	held    bool // a container alone keeps an image
	passing bool // a task or a deploy alone keeps one
}

// newPlan compares a host's names with what the cluster says of them. used reports whether an image has containers.
func newPlan(names []image.Name, v inuse.Usage, used func(id string) bool) (p plan) {
	moved := p.moveTags(names, v.Tags)
	for _, n := range names {
		if !n.Managed || slices.Contains(moved, n.Ref) {
			continue
		}

		switch stack := stackOf(n, v.Tags); {
		case stack != "":
			p.own(n, stack)
		case n.Stack != "" && !slices.Contains(v.Deployed, n.Stack): // stack rm leaves the last tags, as compose's down does
		case slices.Contains(v.Claimed, n.Ref):
			p.passing = true
		case !p.keeps(v.Images[n.ID], used(n.ID)):
			p.drop = append(p.drop, n)
		case image.IsPending(n.Ref):
			p.untag = append(p.untag, n)
		default:
			p.own(n, "")
		}
	}
	return p
}

// moveTags gives each tag to the image that a release has brought for it last, and returns those that change. A tag that a user has
// set since stays.
func (p *plan) moveTags(names []image.Name, tags []image.ReleaseTag) (moved []string) {
	latest := slices.SortedStableFunc(slices.Values(tags), func(a, b image.ReleaseTag) int { return b.Since.Compare(a.Since) })

	seen := map[string]bool{}
	for _, t := range latest {
		tag := image.TagOf(t.Ref)
		if seen[tag] || t.Since.IsZero() {
			continue
		}
		seen[tag] = true

		var has image.Name
		if i := slices.IndexFunc(names, func(n image.Name) bool { return n.Ref == tag }); i >= 0 {
			has = names[i]
		}

		switch {
		case has.Is(t.Ref), !t.Since.After(has.Tagged) && has.Stack != t.Stack:
		case slices.ContainsFunc(names, func(n image.Name) bool { return n.Is(t.Ref) }):
			p.setTag, moved = append(p.setTag, t), append(moved, tag)
		case has.Stack != "": // without the tag, run takes the image from another host
			p.untag, moved = append(p.untag, has), append(moved, tag)
		}
	}
	return moved
}

// stackOf returns a stack whose current release has a tag as this host has it, or "".
func stackOf(n image.Name, tags []image.ReleaseTag) (stack string) {
	for _, t := range tags {
		if n.Is(t.Ref) && image.TagOf(t.Ref) == n.Ref && (stack == "" || t.Stack == n.Stack) {
			stack = t.Stack
		}
	}
	return stack
}

func (p *plan) own(n image.Name, stack string) {
	if n.Stack != stack {
		n.Stack = stack
		p.setStack = append(p.setStack, n)
	}
}

// keeps reports whether an image stays, and notes what may yet free it.
func (p *plan) keeps(need inuse.Need, used bool) bool {
	p.passing = p.passing || need == inuse.Temporary
	p.held = p.held || need == inuse.NotNeeded && used
	return need != inuse.NotNeeded || used
}
