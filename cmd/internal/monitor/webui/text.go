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

// count returns "1 noun" or "2 nouns".
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

var digest = regexp.MustCompile(`\bsha256:([0-9a-f]{12})[0-9a-f]{52}\b`)

// shorten cuts the digests in a text to twelve digits, as docker does with IDs.
func shorten(text string) string { return digest.ReplaceAllString(text, "$1") }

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
