# Everyday questions about the sample tables, each in one line. Run them from the checkout's root.

# The five games with the most points
vivat run sort data/input/game-logs.csv -p order-by='PTS desc' -p limit=5

# Games that centres won
vivat run sort data/input/game-logs.csv -p where="WL == 'W' and POSITION == 'C'"

# The best two games of each position
vivat run sort data/input/game-logs.csv -p order-by='PTS desc' -p limit=2 -p limit-by=POSITION

# Games on Christmas Day, by team and then by points
vivat run sort data/input/game-logs.csv -p where="date(GAME_DATE) == '2024-12-25'" -p order-by='TEAM_ABBREVIATION, PTS desc'

# Points for each minute, as a new column
vivat run sort data/input/game-logs.csv -p derive='PACE = round(PTS / MIN, 2)' -p order-by='PACE desc' -p limit=10

# Names that contain "an", in any case, sorted without regard to case
vivat run sort data/input/game-logs.csv -p where="PLAYER_NAME ilike '%an%'" -p order-by='PLAYER_NAME ignore-case' -p limit=20

# Games and average points of each position
vivat run group-by data/input/game-logs.csv -p key=POSITION -p 'aggregate=count, mean(PTS)'

# All games together
vivat run group-by data/input/game-logs.csv -p "key='all'" -p 'aggregate=count, sum(PTS), mean(PTS)'

# The ten players with the most points
vivat run group-by data/input/game-logs.csv -p key=PLAYER_NAME -p 'aggregate=sum(PTS)' -p order-by='sum(PTS) desc' -p limit=10

# Points on average, in won and in lost games
vivat run group-by data/input/game-logs.csv -p key=TEAM_ABBREVIATION -p "aggregate=won = mean(PTS) where WL == 'W', lost = mean(PTS) where WL == 'L'"

# The months by their number of games, the fewest first
vivat run group-by data/input/game-logs.csv -p "key=date_trunc('month', GAME_DATE)" -p order-by=count

# The first and the last game of each team
vivat run group-by data/input/game-logs.csv -p key=TEAM_ABBREVIATION -p 'aggregate=first = min(GAME_DATE), last = max(GAME_DATE)'

# Players who scored 15 points on average in two games or more
vivat run group-by data/input/game-logs.csv -p key=PLAYER_NAME -p 'aggregate=count, mean(PTS)' -p having='mean(PTS) >= 15 and count >= 2'

# How many different players each team had
vivat run group-by data/input/game-logs.csv -p key=TEAM_ABBREVIATION -p 'aggregate=distinct-count(PLAYER_ID)'

# The share of shots made, by position, in games with ten shots or more
vivat run group-by data/input/game-logs.csv -p where='FGA >= 10' -p key=POSITION -p 'aggregate=mean(FGM / FGA)'

# The three best scorers of each team
vivat run group-by data/input/game-logs.csv -p key=TEAM_ABBREVIATION,PLAYER_NAME -p 'aggregate=sum(PTS)' -p order-by='sum(PTS) desc' -p limit=3 -p limit-by=TEAM_ABBREVIATION

# Games with the city of the team, the largest arenas first
vivat run join data/input/game-logs.csv data/input/teams.csv -p 'left=*game-logs.csv' -p 'right=*teams.csv' -p left-columns=TEAM_ABBREVIATION -p right-columns=ABBREVIATION -p order-by='CAPACITY desc, PTS desc' -p limit=10

# The ten most frequent URLs, without their queries
vivat run url-count data/input/access.log -p query=false -p limit=10

# URLs that were not found
vivat run url-count data/input/access.log -p where='status == 404'

# Requests in each hour, by the clock in Berlin
vivat run url-count data/input/access.log -p "key=date_trunc('hour', time, 'Europe/Berlin')"

# Clients that sent data
vivat run url-count data/input/access.log -p field=host -p "where=method in ('POST', 'PUT')"

# Large responses by status class
vivat run url-count data/input/access.log -p where='bytes > 5000' -p 'key=floor(status / 100)'
