"""Which values are stored.  An entry costs a recording and room, and many never come again."""

MOST_SEEN = 50_000
TRUSTED, MOST_CREDIT = 100, 200
FREE_OWNERS = 4


class Admission:
    """A key is stored at its second sight, or at its first if most keys of its text repeat."""

    def __init__(self) -> None:
        self.seen: set[int] = set()         # hashes of keys
        self.credit: dict[int, int] = {}    # by the hash of a text: its hits less its new keys
        self.owners: dict[str, set[str]] = {}   # by label: the first values of Request.private

    def note_hit(self, text: str) -> None:
        if (credit := self.credit.get(hash(text), 0)) < MOST_CREDIT:
            self.credit[hash(text)] = credit + 1

    def is_among_first(self, label: str, owner: str) -> bool:
        """A function that has ever new owners is made for each request, and rarely called again."""
        owners = self.owners.setdefault(label, set())
        if len(owners) < FREE_OWNERS:
            owners.add(owner)
        return owner in owners

    def admits(self, text: str, key: str) -> bool:
        if hash(key) in self.seen:
            return True
        if len(self.seen) >= MOST_SEEN:
            self.seen.clear()
            self.credit.clear()
        self.seen.add(hash(key))
        if credit := self.credit.get(hash(text), 0):
            self.credit[hash(text)] = credit - 1
        return credit >= TRUSTED
