package purge

// archive.go lets nodes be replaced indefinitely. Every data directory that takes a purge adds
// a log, but a position and a head slot have room for only activeLogsMax. So the logs with the
// oldest purges are archived: a node remembers how far it has them, and therefore never takes
// them for missed, but no longer lists them. A new purge makes a log active again.
//
// A node that was away does not hear of a log that was archived meanwhile. But then all active
// logs have later purges, so it is behind on more logs than a cluster has nodes, and it purges
// its whole cache.

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

const (
	// activeLogsMax is part of the formats of positions and of the head.
	activeLogsMax = 96
	// logsMax limits the known logs, active and archived.
	logsMax = 1024
	// missedLogsMax is the size limit of a cluster. The distance to activeLogsMax allows for
	// nodes that order the logs differently.
	missedLogsMax = 64

	archiveSlot = 40 << 10 // room for logsMax marks
)

// notePurge records that the purge with this number was made no later than at.
func (t *logState) notePurge(number uint64, at int64) {
	if number > t.highest {
		t.lastPurge, t.archived = at, false
	} else if number == t.highest {
		t.lastPurge = min(t.lastPurge, at)
	}
}

// archiveOldest leaves at most activeLogsMax logs active, including this node's own.
func (m *machine) archiveOldest() {
	for _, t := range m.logs {
		t.lastPurge = min(t.lastPurge, m.wall) // the clock may have been set back
	}
	others := m.sortedLogs(func(log Incarnation, t *logState) bool { return !t.archived && log != m.own })
	if len(others) < activeLogsMax {
		return
	}
	slices.SortStableFunc(others, func(a, b Incarnation) int { return cmp.Compare(m.logs[b].lastPurge, m.logs[a].lastPurge) })
	for _, log := range others[activeLogsMax-1:] {
		m.logs[log].archived = true
	}
	m.archiveChanged = true
}

// confirmArchived reports to a peer on the logs that it lists and this node does not.
// Otherwise the peer would conclude that this node lags.
func (m *machine) confirmArchived(p *peer, listed []logPosition) {
	reply := positionMessage{own: m.own, fenced: m.fenced, time: m.wall}
	for _, l := range listed {
		if t := m.logs[l.log]; t != nil && t.archived {
			reply.logs = append(reply.logs, m.logPosition(l.log, t))
		}
	}
	if len(reply.logs) > 0 {
		m.send(p.Name, reply.encode())
	}
}

// splitMarks divides the known logs between the head slot and its archive. Log.mu is held.
func (l *Log) splitMarks() (active, archive []mark) {
	var all []mark
	for log, r := range l.reached {
		all = append(all, mark{log, r.number, l.goals[log], l.moved[log]})
	}
	if sortMarks(all); len(all) < activeLogsMax {
		return all, nil
	}
	const own, missed, recent, archived = 0, 1, 2, 3
	priority := func(m mark) int {
		switch {
		case m.log == l.Incarnation():
			return own
		case m.goal > m.number:
			return missed
		case l.isArchived(m.log):
			return archived
		}
		return recent
	}
	slices.SortStableFunc(all, func(a, b mark) int { return cmp.Or(priority(a)-priority(b), cmp.Compare(b.moved, a.moved)) })
	n := activeLogsMax
	for n > 0 && priority(all[n-1]) == archived {
		n--
	}
	return all[:n], all[n:min(len(all), logsMax)]
}

// isArchived reports whether a log was archived and has not advanced since.
func (l *Log) isArchived(log Incarnation) bool {
	number, ok := l.archived[log]
	return ok && l.reached[log].number <= number
}

// Each head slot has an archive further on in the file, where earlier releases do not look:
// incarnation 16, writes u64, the marks as in the slot, CRC32C u32.
func (h *head) archiveOffset() int64 {
	return headSlots*headSlot + int64(h.writes%headSlots)*archiveSlot
}

func (h *head) archivePrefix() []byte {
	return binary.LittleEndian.AppendUint64(slices.Clone(h.incarnation[:]), h.writes)
}

// writeArchive ignores errors, so that a node starts on a full disk. Without its archive, a
// node at worst applies old purges again or purges its cache.
func (h *headFile) writeArchive(next *head) {
	if len(next.archive) == 0 {
		return
	}
	b := appendMarks(next.archivePrefix(), next.archive)
	if _, err := h.file.WriteAt(binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), next.archiveOffset()); err == nil {
		_ = h.file.Sync()
	}
}

// readArchive reads the archive of the current slot, if it has an intact one.
func (h *headFile) readArchive() {
	b, prefix := make([]byte, archiveSlot), h.head.archivePrefix()
	n, _ := h.file.ReadAt(b, h.head.archiveOffset()) // the checksum decides
	if slices.Equal(b[:len(prefix)], prefix) {
		h.head.archive, _ = decodeMarks(b[:n], len(prefix), logsMax)
	}
}
