package page

import (
	"reflect"
	"strings"
	"testing"
)

var example = strings.ReplaceAll(`# Title

'.env':

'''sh
A=1
'''

## First

'''console
$ echo costs 5$ each
costs 5$ each
$ true
'''

## Second

'''console
$ ls
a

b
'''
`, "'", "`")

func TestParse(t *testing.T) {
	want := Script{Files: map[string]string{".env": "A=1\n"}, Steps: []Step{
		{"First", "echo costs 5$ each", []string{"costs 5$ each"}},
		{"First", "true", []string{}},
		{"Second", "ls", []string{"a", "", "b"}},
	}}
	if got := Parse(example, "$ "); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheck(t *testing.T) {
	step := Step{Line: "ls", Shown: []string{"web   2/2 …", "", "  on …:80"}}
	for printed, valid := range map[string]bool{
		"NAME\nweb 2/2     (up)  \non host1:80\n": true,
		"web 2/2 for a minute\non host1:80\n":     true,
		"web 2/2\non host1:80\n":                  false,
		"web 2/2 (up)\n":                          false,
		"web 1/2 (up)\non host1:80\n":             false,
		"web 2/2 (up)\non host1:8080\n":           false,
		"web 2/2 (up)\non no host:80\n":           false,
	} {
		if err := step.Check(printed); (err == nil) != valid {
			t.Errorf("%q: error %v, want valid = %t", printed, err, valid)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(example)
	f.Fuzz(func(t *testing.T, text string) {
		for _, step := range Parse(text, "$ ").Steps {
			if !strings.Contains(text, "$ "+step.Line) {
				t.Errorf("%q is not on the page", step.Line)
			}
		}
	})
}
