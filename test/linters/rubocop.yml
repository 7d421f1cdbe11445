AllCops:
  TargetRubyVersion: 3.0
  NewCops: disable
  SuggestExtensions: false
  # Older than the linter.
  Exclude:
    - test/t/drivers/ruby_pg.rb

# No language here has limits on the size of a function.
Metrics:
  Enabled: false

# It takes a cache for a Hash, whose fetch has a default as its second argument.
Style/RedundantFetchBlock:
  Enabled: false
