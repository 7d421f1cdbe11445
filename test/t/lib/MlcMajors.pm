# MlcMajors.pm
#	  Seeded changes and migrations with what PostgreSQL has added since 15, as far as the server has it.
#
# The table "line" has generated columns, a rule of each kind and a tag.  Documents reach it by a
# lookup in "link".  The table "price" has a temporal key.  The oracle compares reads with plain SQL.
package MlcMajors;

use strict;
use warnings;
use Digest::MD5 qw(md5_hex);

use MlcJob;

my $ROWS = 80;
my $WHOLE_ROW = 'SELECT row_to_json(line) FROM line WHERE id = g';

# For the number g, a read and the query that must give the same.
my %READS = (
	(map { $_ => [ "mlcache.get('$_:' || g)", $WHOLE_ROW ] } qw(updated triggered replicated filtered)),
	listed => [ "mlcache.get('listed:' || g)", "SELECT json_build_object('twice', twice) FROM line WHERE id = g" ],
	tagged => [
		"mlcache.fetch('shelf:' || g, 'SELECT twice FROM line WHERE shelf = ' || g, tags => ARRAY['shelf:' || g])::json -> 0",
		"SELECT json_build_object('twice', twice) FROM line WHERE shelf = g" ],
	film => [
		"mlcache.get('film:' || g)",
		"SELECT json_build_object('twice', twice, 'thrice', thrice) FROM link JOIN line ON id = line WHERE film = g" ],
	price => [ "mlcache.get('price:' || g)", 'SELECT json_agg(cents ORDER BY valid) FROM price WHERE id = g' ]);

sub major_of
{
	my ($t) = @_;

	return $t->sql("SELECT current_setting('server_version_num')::int / 10000");
}

# The server's default comes last.
sub generated_kinds
{
	my ($t) = @_;

	return ('STORED', major_of($t) >= 18 ? 'VIRTUAL' : ());
}

# With strong => 1 one rule is strong, so Redis must be up for each commit.
sub new
{
	my ($class, $t, $seed, %options) = @_;
	my $self = bless { t => $t, seed => $seed, major => major_of($t), kinds => [ generated_kinds($t) ], deck => [] }, $class;
	my $valid = $self->{major} >= 18 ? 'valid WITHOUT OVERLAPS' : 'valid';
	my $consistency = $options{strong} ? 'strong' : 'eventual';

	$t->apply(<<"SQL");
CREATE EXTENSION btree_gist;
CREATE ACCESS METHOD heap2 TYPE TABLE HANDLER heap_tableam_handler;
CREATE TABLE line (id int PRIMARY KEY, shelf int, n int,
	twice int GENERATED ALWAYS AS (n * 2) $self->{kinds}[-1], thrice int GENERATED ALWAYS AS (n * 3) STORED);
CREATE TABLE link (film int PRIMARY KEY, line int UNIQUE);
CREATE TABLE price (id int, valid int4range, cents int, PRIMARY KEY (id, $valid));
INSERT INTO link SELECT g, g FROM generate_series(1, $ROWS) g;
INSERT INTO price SELECT g, '[0,)', 0 FROM generate_series(1, $ROWS) g;
SELECT mlcache.attach('line', 'updated:{id}', action => 'update');
SELECT mlcache.attach('line', 'triggered:{id}', action => 'update', capture => 'trigger', consistency => '$consistency');
SELECT mlcache.attach('line', 'replicated:{id}', action => 'replicate');
SELECT mlcache.attach('line', 'filtered:{id}', filter => 'line::text !~ '',,''');
SELECT mlcache.attach('line', 'listed:{id}', columns => '{twice}', capture => 'trigger');
SELECT mlcache.attach('line', tag => 'shelf:{shelf}');
SELECT mlcache.attach_query('film:{film}', 'SELECT twice, thrice FROM link JOIN line ON id = line WHERE film = {film}', shape => 'row');
SELECT mlcache.attach('price', 'price:{id}', loader => 'SELECT json_agg(cents ORDER BY valid) FROM price WHERE id = \$1')
SQL
	return $self;
}

sub pick
{
	my ($self, @choices) = @_;

	$self->{seed} = md5_hex("$self->{seed} majors");
	return $choices[ hex(substr $self->{seed}, 0, 7) % @choices ];
}

# Rows are written in turn, so that open transactions do not meet, and no write hides the loss of another.
sub next_id
{
	my ($self) = @_;

	return 1 + $self->{written}++ % $ROWS;
}

# Returns statements that change a row or two.
sub change
{
	my ($self) = @_;
	my $id = $self->next_id;
	my $moment = $self->{written};
	my $merge = "MERGE INTO line USING (VALUES ($id)) s (id) ON line.id = s.id";

	return $self->pick(
		"UPDATE line SET n = n + 1 WHERE id = $id",
		"DELETE FROM line WHERE id = $id; INSERT INTO line VALUES ($id, $id, $moment)",
		"UPDATE price SET valid = int4range(lower(valid), $moment) WHERE id = $id AND upper_inf(valid);"
		  . " INSERT INTO price VALUES ($id, '[$moment,)', $moment)",
		"$merge WHEN MATCHED THEN UPDATE SET n = n + 1",
		$self->{major} < 17 ? ()
		: "MERGE INTO line USING (VALUES (0)) s (id) ON line.id = s.id WHEN NOT MATCHED BY SOURCE AND line.id = $id THEN "
		  . $self->pick('DELETE', 'UPDATE SET n = n + 1'));
}

# The statement that rewrites the table, so that older snapshots find it empty.
sub rewrite
{
	my ($self, $table) = @_;
	my $other = $self->{t}->sql("SELECT amname FROM pg_am, pg_class c WHERE amtype = 't' AND pg_am.oid <> relam AND c.oid = '$table'::regclass");

	return $self->pick("ALTER TABLE $table SET ACCESS METHOD $other", $self->{major} >= 19 ? "REPACK (CONCURRENTLY) $table" : ());
}

# A line changes, and the relay's lookup waits for "link" until that has been rewritten.
sub rewrite_under_lookup
{
	my ($self) = @_;
	my $t = $self->{t};
	my ($reader, $rewriter) = map { MlcJob->new($t) } 1, 2;
	my $rewrite = $self->rewrite('link');
	my $waiters = "SELECT count(*) FROM pg_locks WHERE relation = 'link'::regclass AND NOT granted";

	$t->set_relay_fault('relay-lookup-lock-wait=skip');
	$reader->run('BEGIN; LOCK link IN ACCESS SHARE MODE');
	$rewriter->submit($rewrite);
	$t->wait_for('the rewrite to wait', sub { $t->sql($waiters) == 1 });
	$t->sql('UPDATE line SET n = n + 1 WHERE id = ' . $self->next_id);
	$t->wait_for('the lookup to wait', sub { $t->sql($waiters) == 2 });
	$reader->run('COMMIT');
	$rewriter->finish eq '' or die "$rewrite has failed";
	$t->set_relay_fault;
	$_->terminate for $reader, $rewriter;
	return "$rewrite under a lookup";
}

sub run
{
	my ($self, $sql) = @_;

	$self->{t}->sql($sql);
	return $sql;
}

sub migrations
{
	my ($self) = @_;
	my $factor = sub { 4 + $self->{factors}++ };
	my $set_expression = sub { $self->run("ALTER TABLE line ALTER $_[0] SET EXPRESSION AS (n * @{[ $factor->() ]})") };

	return (
		sub { $self->rewrite_under_lookup },
		sub { $self->run($self->rewrite($self->pick(qw(line link)))) },
		sub {
			$self->run("ALTER TABLE line DROP IF EXISTS extra, ADD extra int GENERATED ALWAYS AS (n + @{[ $factor->() ]}) "
				  . $self->pick(@{ $self->{kinds} }));
		},
		$self->{major} < 17 ? () : (sub { $set_expression->('twice') }, sub { $set_expression->('thrice') }));
}

# Runs a migration, and returns what it was.  Each kind comes once before any comes again.
sub migrate
{
	my ($self) = @_;
	my $deck = $self->{deck};

	@$deck = $self->migrations unless @$deck;

	my $done = splice(@$deck, $self->pick(0 .. $#$deck), 1)->();

	$self->{t}->quiesce;
	return $done;
}

# Brings deleted rows back, and reads until every read is a hit.
sub cache_all
{
	my ($self) = @_;
	my $t = $self->{t};
	my $is_miss = "THEN true ELSE (SELECT source FROM mlcache.last_read() WHERE g > 0) !~ '^L[12]' END";

	$t->sql("INSERT INTO line SELECT g, g, g FROM generate_series(1, $ROWS) g ON CONFLICT DO NOTHING");
	$t->quiesce;
	for my $kind (sort keys %READS)
	{
		my $misses = "SELECT count(*) FROM generate_series(1, $ROWS) g WHERE CASE WHEN $READS{$kind}[0] IS NULL $is_miss";

		$t->wait_for("all reads of the kind \"$kind\" to hit", sub { $t->sql($misses) == 0 });
	}
	return;
}

# The reads that differ from plain SQL, with commas between them.
sub stale_keys
{
	my ($self) = @_;
	my @queries = map {
		"SELECT '$_:' || g FROM generate_series(1, $ROWS) g WHERE ($READS{$_}[0])::jsonb IS DISTINCT FROM ($READS{$_}[1])::jsonb"
	} sort keys %READS;

	return $self->{t}->sql(join ' UNION ALL ', @queries) =~ s/\n/, /gr;
}

1;
