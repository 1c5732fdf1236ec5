// Package snapshot keeps dated copies of volumes on other hosts, and puts them back into service.
//
// A manager's Conductor decides, and each Host does as it is told. A host's part lasts as long as the conductor keeps a stream to
// it open, so whatever fails, nothing is left to clean up. That stream is also what lets two hosts exchange data, if one is a worker.
//
// A copy:
//
//  1. The source offers the volumes, and reads the index of their last copy from the keeper.
//  2. The keeper fetches what has changed, while the volumes are in use.
//  3. The source freezes their writers, captures the remaining changes on its own disk, and thaws the writers.
//  4. The keeper fetches those, and writes the copy's record. Only then does it drop old copies.
//
// A restore:
//
//  1. The target fetches the copy from the keeper, out of sight.
//  2. It reports its present volumes as being restored, which stops their replicas. They are copied as above.
//  3. It swaps the volumes. The restored ones have a new generation, so no replica takes other data for them.
//  4. The conductor binds the replicas to those. The leader retires earlier generations wherever they turn up.
package snapshot
