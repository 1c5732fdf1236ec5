// Package volumes implements docker's volume commands, and tracks which containers use which volumes.
//
// A volume is used by every container that references it, running or not, and cannot be removed while in use. It is
// mounted only for running containers.
//
// [Volumes] builds these parts, and restores their state at startup. Each part uses only parts listed above it.
//
//   - table holds the records, users, mounts and claims.
//   - [Storage] accesses paths on file systems that may hang.
//   - [FileSystems] mounts and enlarges the volumes' own file systems.
//   - [Runs] tracks running containers, and refuses conflicting writers.
//   - [Inventory] reports the volumes, and whether their data is present.
//   - [Lifecycle] creates and removes volumes.
//   - [Mounter] mounts and fills volumes.
//   - [Readings] opens a volume in service for a copy, as a [Reading].
//   - [Departures] hands a volume to another host, as a [Departure].
//   - [Leftovers] measures, reads and removes the volumes that moves and restores have retired.
//   - [Arrivals] installs new contents, as an [Arrival] or a [Conversion].
//   - [ProjectFiles] compares a volume with a project's files, and [FileUpdater] updates the volume.
//   - [Commands] implements the API's volume commands.
//
// The lock order is FileUpdater.mu or Arrival.mu, then entry.op (of several volumes, by name), then table.mu or
// Runs.mu. The last two are never held together. entry.op serializes the work of all parts on one volume.
package volumes
