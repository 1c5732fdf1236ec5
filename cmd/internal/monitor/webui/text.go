package webui

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// ago formats the time since at. It is coarse so that the page, and with it the ETag, seldom changes.
func ago(now, at time.Time) string {
	d := now.Sub(at)
	switch {
	case at.IsZero():
		return ""
	case d < time.Minute:
		return "just now"
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	default:
		return fmt.Sprintf("%d days", int(d.Hours()/24))
	}
}

// moment is a time, and its distance from the present in words. The script adds a tooltip in the reader's time zone.
type moment struct {
	Time time.Time
	Text string // empty for the zero time
}

// past describes a time that has been, as in "3 h ago".
func past(now, at time.Time) moment {
	text := ago(now, at)
	if text != "" && now.Sub(at) >= time.Minute {
		text += " ago"
	}
	return moment{at, text}
}

// future describes a time at which something is due, as in "in 3 h".
func future(now, at time.Time) moment {
	switch {
	case at.IsZero():
		return moment{}
	case at.Sub(now) < time.Minute:
		return moment{at, "now"}
	case at.Sub(now) < time.Hour:
		return moment{at, "in " + ago(at, now)}
	}
	return moment{at, "in " + ago(now.Add(at.Sub(now).Round(time.Hour)), now)}
}

// maxNamed is how many items of a list a row names.
const maxNamed = 5

// few is the beginning of a list.
type few struct {
	First []string
	More  int
}

func firstFew(list []string) few {
	if len(list) <= maxNamed {
		return few{First: list}
	}
	return few{list[:maxNamed-1], len(list) - maxNamed + 1}
}

// some joins the first few items of a list, and counts the others.
func some(list []string) string {
	f := firstFew(list)
	if f.More == 0 {
		return strings.Join(list, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(f.First, ", "), f.More)
}

var digest = regexp.MustCompile(`\bsha256:([0-9a-f]{12})[0-9a-f]{52}\b`)

// shorten cuts the digests in a text to twelve digits, as docker does with IDs.
func shorten(text string) string { return digest.ReplaceAllString(text, "$1") }

// span is a part of a sentence.
type span struct {
	Text string
	Code bool
}

// spans splits a sentence that was written for the terminal, where commands stand between backticks.
func spans(text string) (out []span) {
	for {
		before, rest, _ := strings.Cut(text, "`")
		code, after, closed := strings.Cut(rest, "`")
		if !closed {
			return append(out, span{Text: text})
		}
		out, text = append(out, span{Text: before}, span{code, true}), after
	}
}

// cores formats the use of processors as docker stats does: one that is busy is 100 %.
func cores(n float64) string {
	if n < 0.0995 {
		return fmt.Sprintf("%.1f %%", 100*n)
	}
	return fmt.Sprintf("%.0f %%", 100*n)
}

// size formats an amount of memory or disk space, coarsely for the same reason as ago.
func size(bytes uint64) string {
	switch n := float64(bytes) / (1 << 20); {
	case n < 9.95:
		return fmt.Sprintf("%.1f MiB", n)
	case n < 1000:
		return fmt.Sprintf("%.0f MiB", n)
	default:
		return fmt.Sprintf("%.1f GiB", n/(1<<10))
	}
}

var commitID = regexp.MustCompile(`^([0-9a-f]{7})[0-9a-f]+`)

// commit shortens a commit's ID as git does.
func commit(id string) string { return commitID.ReplaceAllString(id, "$1") }

// image returns an image's reference without its digest, unless it has no tag.
func image(ref string) string {
	if name, _, _ := strings.Cut(ref, "@"); strings.Contains(name[strings.LastIndex(name, "/")+1:], ":") {
		ref = name
	}
	return shorten(ref)
}

// byName orders names so that web.2 comes before web.10.
func byName(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(cmp.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}
