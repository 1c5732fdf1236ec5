package e2e

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// commandsTable is the generated page of docker commands.
const commandsTable = "COMMANDS.md"

// Rewrites COMMANDS.md:
//
//	go test ./testing/e2e -run TestCommandsTable -table
var writeTable = flag.Bool("table", false, "rewrite "+commandsTable)

// TestCommandsTable checks that the page matches the steps of TestDockerCommands.
func TestCommandsTable(t *testing.T) {
	t.Parallel()
	want := tableOf(dockerSteps())
	if *writeTable {
		if err := os.WriteFile(commandsTable, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(commandsTable)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is not what the tests run: go test ./testing/e2e -run TestCommandsTable -table", commandsTable)
	}
}

// tableOf renders the steps as markdown.
func tableOf(steps []dockerStep) string {
	var b strings.Builder
	b.WriteString(`# docker's commands

The table lists every command of the docker CLI, its status with minictl's daemon, and the tests in this directory that run it.
Most of them also run minictl's command of the same name. TestDockerCommands checks the list against docker's help, and
TestCommandsTable generates this page. Commands that need no daemon are omitted: context, manifest, trust, completion.

| docker … | here | tests |
|---|---|---|
`)

	for _, s := range steps {
		here, tests := "works", []string{}
		switch {
		case s.note != "":
			here = s.note
		case s.code != 0:
			here = "refused: " + strings.ReplaceAll(s.want, "|", `\|`)
		}
		if s.args != "" || s.want != "" {
			tests = append(tests, "TestDockerCommands")
		}
		if s.test != "" {
			tests = append(tests, s.test)
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", s.command, here, strings.Join(tests, ", "))
	}
	return b.String()
}
