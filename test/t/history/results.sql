-- The tables of results.py.  Each group has one row that stays, whose id is the group's number.
CREATE TABLE owner (id bigint PRIMARY KEY);
CREATE TABLE item (
	id bigint PRIMARY KEY, grp int, n bigint, m bigint DEFAULT 0, owner bigint REFERENCES owner ON DELETE CASCADE);
CREATE INDEX ON item (grp);
CREATE TABLE part (LIKE item INCLUDING ALL, FOREIGN KEY (owner) REFERENCES owner ON DELETE CASCADE) PARTITION BY RANGE (id);
CREATE TABLE part_low (owner bigint, m bigint DEFAULT 0, n bigint, grp int, id bigint NOT NULL);
ALTER TABLE part ATTACH PARTITION part_low FOR VALUES FROM (MINVALUE) TO (100);
CREATE TABLE part_high PARTITION OF part FOR VALUES FROM (100) TO (MAXVALUE);
INSERT INTO item SELECT g, g, 1 FROM generate_series(0, 2) g;
INSERT INTO part TABLE item;

CREATE MATERIALIZED VIEW total AS SELECT grp, sum(n) AS n FROM part GROUP BY grp;
CREATE UNIQUE INDEX ON total (grp);
CREATE VIEW raised AS SELECT id, m + 0 AS m FROM item;
CREATE FUNCTION bonus() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 0; END';
CREATE FUNCTION sum_of(g int) RETURNS numeric STABLE LANGUAGE plpgsql
AS 'BEGIN RETURN (SELECT sum(n) FROM part WHERE grp = g); END';

-- Runs DDL with a number in the place of %s that is larger than any committed before.
CREATE TABLE edition AS SELECT 0 AS n;
CREATE PROCEDURE in_turn(ddl text) LANGUAGE plpgsql AS $$
BEGIN
	LOCK edition;
	UPDATE edition SET n = n + 1;
	EXECUTE format(ddl, (TABLE edition));
END $$;

CREATE PROCEDURE compact() LANGUAGE plpgsql AS $$
DECLARE
	sums item[];
BEGIN
	LOCK item;
	sums := ARRAY(SELECT (grp, grp, sum(n) + 1, sum(m), NULL)::item FROM item GROUP BY grp);
	TRUNCATE item;
	INSERT INTO item SELECT * FROM unnest(sums);
END $$;

SELECT FROM mlcache.cache_results();
