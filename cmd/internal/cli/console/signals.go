package console

// OwnsSignals is the annotation of a command for which the CLI must catch no signal, because the command installs its own handler
// or replaces the process. A signal that the CLI had caught before that would be lost; an uncaught one ends the process.
const OwnsSignals = "owns-signals"
