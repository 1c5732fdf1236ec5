// Package foldersync brings the builder's copy of a client's folder up to date, for minictl's own client.
//
// BuildKit's protocol sends a message for every file, walks the builder's copy too, and takes two files of the same size and
// modification time for the same. Here the builder keeps a fingerprint of each file that it has, which covers the time of the file's
// last change. It sends them all in one request. The client answers with those that are outdated, and with the files that are new.
//
// The exchange is a stream of gob values in the build's session:
//
//	builder: request
//	client:  summary, and then an entry for each new file and its parent folders, in the order of a walk. A regular file's entry is
//	         followed by its content in chunks, and an empty chunk. An entry without a Stat ends the stream.
package foldersync
