package imagestore

import (
	"net/url"
	"testing"
)

func TestNextPage(t *testing.T) {
	at, err := url.Parse("https://r.example/v2/x/tags/list")
	if err != nil {
		t.Fatal(err)
	}

	for link, want := range map[string]string{
		"": "", "junk": "", `</v2/x/tags/list?last=b>; rel="prev"`: "", `</v2/x/tags/list?last=b&n=2>; rel="next"`: "https://r.example/v2/x/tags/list?last=b&n=2",
		`<https://evil.example/v2/x/tags/list>; rel="next"`: "", `<http://r.example/v2/x/tags/list>; rel="next"`: "",
	} {
		got := ""
		if u := nextPage(at, link); u != nil {
			got = u.String()
		}
		if got != want {
			t.Errorf("%s: %q, want %q", link, got, want)
		}
	}
}

// Whatever a registry says, the next page is asked of that registry.
func FuzzNextPage(f *testing.F) {
	for _, s := range []string{"", `</v2/x/tags/list?last=b&n=2>; rel="next"`, `<//evil.example/>; rel="next"`, `<https://u@r.example:1/>; rel=next`} {
		f.Add(s)
	}
	at := &url.URL{Scheme: "https", Host: "r.example", Path: "/v2/x/tags/list"}
	f.Fuzz(func(t *testing.T, link string) {
		if u := nextPage(at, link); u != nil && (u.Host != at.Host || u.Scheme != at.Scheme) {
			t.Errorf("%q leads to %s", link, u)
		}
	})
}
