// Package notices collects the licences and notices of all third-party code that is linked into Go programs, Go's own included.
package notices

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const preface = `minictl is licensed under the Apache License, Version 2.0.
It contains the following third-party software, under the terms given below.

The source code of each module is available from its authors, and with the command
"go mod download MODULE@VERSION". Go's own source code is at https://go.dev/dl/.
`

// Build names main packages of the current module, and how they are compiled.
type Build struct {
	Packages []string
	Tags     string   // separated by commas
	Env      []string // such as GOOS=linux
}

// Text returns the notices for all code in the builds. It fails if a dependency has no licence file.
func Text(builds []Build) ([]byte, error) {
	var packages []linkedPackage
	for _, b := range builds {
		listed, err := list(b)
		if err != nil {
			return nil, err
		}
		packages = append(packages, thirdParty(listed)...)
	}

	notices, err := collect(packages)
	if err != nil {
		return nil, err
	}
	return render(notices), nil
}

// collect returns the texts that apply to the packages, by MODULE@VERSION/FILE.
func collect(packages []linkedPackage) (map[string]string, error) {
	licence := regexp.MustCompile(`(?i)^((mit-|un)?licen[cs]e|copying)`)
	notice := regexp.MustCompile(`(?i)^(notice|copyright|patents)`)

	notices := map[string]string{}
	for _, p := range packages {
		// Code that a module has taken from elsewhere often has its own licence in a subdirectory.
		files, err := filesUpToRoot(p)
		if err != nil {
			return nil, err
		}

		licensed := false
		for _, file := range files {
			isLicence := licence.MatchString(filepath.Base(file))
			if !isLicence && !notice.MatchString(filepath.Base(file)) {
				continue
			}

			text, err := os.ReadFile(filepath.Join(p.root, file))
			if err != nil {
				return nil, err
			}
			notices[p.module+"/"+filepath.ToSlash(file)] = strings.Trim(string(text), "\r\n")
			licensed = licensed || isLicence
		}
		if !licensed {
			return nil, fmt.Errorf("%s has no licence file in %s", p.module, p.root)
		}
	}
	return notices, nil
}

// filesUpToRoot lists all files but Go source in a package's directory and in its parents, relative to the module's root.
func filesUpToRoot(p linkedPackage) ([]string, error) {
	var files []string
	for dir := p.dir; ; dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(filepath.Join(p.root, dir))
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if !entry.IsDir() && filepath.Ext(entry.Name()) != ".go" {
				files = append(files, filepath.Join(dir, entry.Name()))
			}
		}
		if dir == "." {
			return files, nil
		}
	}
}

// render prints each distinct text once, below the names of all files that have it.
func render(notices map[string]string) []byte {
	var texts []string
	namesByText := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(notices)) {
		text := notices[name]
		if namesByText[text] == nil {
			texts = append(texts, text)
		}
		namesByText[text] = append(namesByText[text], name)
	}

	out := bytes.NewBufferString(preface)
	rule := strings.Repeat("=", 80)
	for _, text := range texts {
		fmt.Fprintf(out, "\n%s\n%s\n%s\n\n%s\n", rule, strings.Join(namesByText[text], "\n"), rule, text)
	}
	return out.Bytes()
}
