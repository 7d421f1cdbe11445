"""Tells of each answer whether it was a hit."""

runs = []       # A function or view adds an item whenever it reads from the database.


class Meter:
    """Is made before a read.  It can tell only while nobody else is being served."""

    def __init__(self, site):
        self.site, self.runs, self.hits = site, len(runs), self.count_hits(site)

    @staticmethod
    def count_hits(site):
        return site.cache.stats()["hits"] if site.is_metered else 0

    def answer(self, text):
        return text, len(runs) == self.runs and self.count_hits(self.site) > self.hits
