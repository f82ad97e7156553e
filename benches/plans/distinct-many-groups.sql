select l_orderkey, count(distinct l_suppkey) as suppliers, count(distinct l_shipmode) as modes
from lineitem group by l_orderkey
