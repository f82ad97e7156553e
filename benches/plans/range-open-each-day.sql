with days as (select distinct o_orderdate as day from orders)
select day, count(*) as under_way from days join lineitem on day between l_shipdate and l_receiptdate
where l_shipmode = 'AIR'
group by day
