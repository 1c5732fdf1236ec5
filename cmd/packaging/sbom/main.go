// Command sbom prints the modules of Go programs as one CycloneDX bill of materials. Scanners need it, because they do not
// see the compressed programs inside minictl.
package main

import (
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
)

type bom struct {
	Format   string `json:"bomFormat"`
	Spec     string `json:"specVersion"`
	Metadata struct {
		Component component `json:"component"`
	} `json:"metadata"`
	Components []component `json:"components"`
}

type component struct {
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version"`
	URL     string `json:"purl,omitempty"`
}

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: sbom VERSION PROGRAM...")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "sbom:", err)
		os.Exit(1)
	}
}

func run(version string, files []string) error {
	var programs []*buildinfo.BuildInfo
	for _, file := range files {
		info, err := buildinfo.ReadFile(file)
		if err != nil {
			return err
		}
		programs = append(programs, info)
	}

	b := bom{Format: "CycloneDX", Spec: "1.5", Components: libraries(programs)}
	b.Metadata.Component = component{Type: "application", Name: "minictl", Version: version}

	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	return out.Encode(b)
}

// libraries returns the programs' modules and standard library, each once.
func libraries(programs []*buildinfo.BuildInfo) []component {
	var all []component
	for _, p := range programs {
		all = append(all, library("stdlib", strings.TrimPrefix(p.GoVersion, "go")))
		for _, m := range p.Deps {
			m = cmp.Or(m.Replace, m)
			all = append(all, library(m.Path, m.Version))
		}
	}

	slices.SortFunc(all, func(a, b component) int { return cmp.Compare(a.URL, b.URL) })
	return slices.Compact(all)
}

func library(path, version string) component {
	return component{"library", path, version, "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")}
}
