package main

import (
	"context"
	"math/rand/v2"
	"time"
)

// chore is a step of the daily walk.
type chore struct {
	// do begins with a settled cluster. It types its main command with disturbed, checks what only that command promises, and notes in
	// the shop what the operator may now expect. The walk then waits for that state, and judges it.
	do func(*shop, context.Context)

	needsAll  bool // the operator first starts what is stopped
	isPlanned bool // the worker is in a long job, for which visitors must not wait
	isCalm    bool // has no accident, which would excuse what the step looks for
}

func chores() map[string]chore {
	return map[string]chore{
		"deploy":           {do: (*shop).deployNew, isPlanned: true},
		"deploy-unchanged": {do: (*shop).deployUnchanged, isPlanned: true},
		"deploy-broken":    {do: (*shop).deployBroken, isPlanned: true, needsAll: true},
		"stack-rollback":   {do: (*shop).rollBack, isPlanned: true},
		"env-set":          {do: (*shop).setVariable, isPlanned: true},
		"secret-update":    {do: (*shop).updateSecret, isPlanned: true},

		"compose-stop":      {do: (*shop).composeStop},
		"compose-start":     {do: (*shop).composeStart},
		"stop-start":        {do: (*shop).stopAndStart},
		"compose-restart":   {do: (*shop).composeRestart, isPlanned: true},
		"compose-scale":     {do: (*shop).composeScale, isPlanned: true},
		"compose-run":       {do: (*shop).runOneOff},
		"migrate":           {do: (*shop).nameMigration, needsAll: true, isCalm: true},
		"container-stop":    {do: (*shop).stopContainer, needsAll: true},
		"container-restart": {do: (*shop).restartContainer, needsAll: true},
		"job":               {do: (*shop).runJob, needsAll: true},

		"copy":           {do: (*shop).copyVolume},
		"move":           {do: (*shop).moveVolume, isPlanned: true},
		"move-stopped":   {do: (*shop).moveStopped},
		"restore":        {do: (*shop).restoreVolume, isPlanned: true},
		"restore-as":     {do: (*shop).restoreBeside, isCalm: true},
		"dry-run":        {do: (*shop).dryRun, isCalm: true},
		"backup":         {do: (*shop).takeBackup},
		"backup-restore": {do: (*shop).restoreBackup, isPlanned: true},
		"prune":          {do: (*shop).pruneHosts},

		"evacuate":      {do: (*shop).evacuateLive, isPlanned: true},
		"evacuate-busy": {do: (*shop).evacuateBusy, isPlanned: true, needsAll: true, isCalm: true},
		"evacuate-dead": {do: (*shop).evacuateDead, isCalm: true},
		"retire":        {do: (*shop).retireHost, isPlanned: true},

		"other-project": {do: (*shop).deployOtherProject, isCalm: true},
		"protected":     {do: (*shop).removeProtected, isCalm: true},

		"status":     {do: (*shop).readStatus},
		"old-advice": {do: (*shop).pasteOldAdvice, isCalm: true},
	}
}

// interrupt is the accident that happens on the laptop. The others are among faultKinds.
const interrupt = "ctrl-c"

func accidents() map[string]bool {
	return map[string]bool{interrupt: true, "kill": true, "power": true}
}

// choreSchedule is an endless series of steps that depends only on its seed.
type choreSchedule struct {
	rng               *rand.Rand
	chores, accidents deck
}

func newChoreSchedule(seed uint64, only, skip []string) *choreSchedule {
	return &choreSchedule{rand.New(rand.NewPCG(seed, 0x73686f70)), newDeck(chores(), only, skip), newDeck(accidents(), only, skip)}
}

// next gives about one step in five an accident. It is short, since the other walk covers long ones.
func (c *choreSchedule) next() step {
	out := step{operation: c.chores.draw(c.rng), choice: c.rng.IntN(1 << 30)}
	if c.accidents.isEmpty() || chores()[out.operation].isCalm || c.rng.IntN(4) > 0 {
		return out
	}

	out.faults = []fault{{
		kind:   c.accidents.draw(c.rng),
		victim: pick(c.rng, dataHost, otherHost, leaderHost, operatorHost),
		after:  time.Duration(200+c.rng.IntN(2000)) * time.Millisecond,
		lasts:  pick[time.Duration](c.rng, 1, 2, 4) * time.Second,
	}}
	return out
}
